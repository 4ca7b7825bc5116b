-- Events by stream and action, over the exports of all ledgers. Positions count within one ledger.
SELECT parse_filename(filename, true) AS ledger, split_part(key, '/', 1) AS stream, value->>'action' AS action, count(*) AS events
FROM read_parquet('exports/*.parquet', filename = true)
WHERE json_valid(value)
GROUP BY ALL
ORDER BY ALL;
