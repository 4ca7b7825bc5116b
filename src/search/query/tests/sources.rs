//! A line gets the time at which it was written, or counts as unreadable; no time later in the line ever changes that.

use chrono::DateTime;
use proptest::{prelude::*, sample::select};
use types::time::parse_time_ns;

use super::pushed;
use crate::query::{StreamSettings, TimeField, Unreadable};

/// 5 March 2026 at 15:04:05 in Berlin.
const WRITTEN_SECS: i64 = 1_772_719_445;
const DAY_SECS: i64 = 86_400;

/// A program, the settings that its default format needs, and a line of that time. The lines are model-labelled.
#[rustfmt::skip]
const SOURCES: &[(&str, &str, &str)] = &[
    ("nginx, access", "", "10.1.2.3 - ann [05/Mar/2026:15:04:05 +0100] \"GET / HTTP/1.1\" 200 5"),
    ("nginx, errors", "zone", "2026/03/05 15:04:05 [error] 7#7: *1 open() failed"),
    ("Apache, errors", "zone", "[Thu Mar 05 15:04:05.123456 2026] [core:error] [pid 7] denied"),
    ("IIS", "zone", "2026-03-05 15:04:05 10.1.2.3 GET /a - 443 ann"),
    ("IIS, own format", "zone month-first", "10.1.2.3, ann, 03/05/26, 15:04:05, W3SVC1, WEB1, 200"),
    ("HAProxy", "zone", "10.1.2.3:33317 [05/Mar/2026:15:04:05.655] in web/a 10/0/30/69/109 200"),
    ("HAProxy by syslog", "zone year", "Mar  5 15:04:05 lb haproxy[7]: 10.1.2.3:33317"),
    ("Envoy", "", "[2026-03-05T14:04:05.310Z] \"POST /a HTTP/2\" 204"),
    ("Caddy", "", "{\"level\":\"info\",\"ts\":1772719445.5241024,\"msg\":\"handled\"}"),
    ("Squid", "", "1772719445.123    180 10.1.2.3 TCP_MISS/200"),
    ("Tomcat", "zone", "05-Mar-2026 15:04:05.123 INFO [main] started"),
    ("WebSphere", "month-first", "[3/5/26 15:04:05:123 CET] 0000001a SystemOut O started"),
    ("WebLogic", "", "####<Mar 5, 2026 3:04:05,123 PM CET> <Info> <Server>"),
    ("PHP", "", "[05-Mar-2026 18:04:05 Asia/Dubai] PHP Warning: undefined"),
    ("Gin", "zone", "[GIN] 2026/03/05 - 15:04:05 | 200 | 1.2ms | ::1 | GET"),
    ("Django", "zone", "[05/Mar/2026 15:04:05] \"GET / HTTP/1.1\" 200 5"),
    ("PostgreSQL", "", "2026-03-05 15:04:05.123 CET [77] LOG:  statement: select 1"),
    ("MySQL", "", "2026-03-05T14:04:05.123456Z\t   12 Query\tselect 1"),
    ("MySQL 5.5", "zone year-first", "260305 15:04:05 [Note] ready for connections"),
    ("MariaDB, audit", "zone", "20260305 15:04:05,db1,ann,localhost,7,9,QUERY,shop,'delete from invoices',0"),
    ("SQL Server", "zone", "2026-03-05 15:04:05.12 Logon       Login failed"),
    ("Oracle, listener", "zone", "05-MAR-2026 15:04:05 * (CONNECT_DATA=(SID=shop)) * establish"),
    ("Oracle, audit", "zone day-first", "ANN LOGON 05-MAR-26 03.04.05.123456 PM 0"),
    ("Db2", "", "2026-03-05-09.04.05.123456-300 I1234E567 LEVEL: Error"),
    ("MongoDB", "", "{\"t\":{\"$date\":\"2026-03-05T15:04:05.123+01:00\"},\"s\":\"I\"}"),
    ("Redis", "zone", "7:M 05 Mar 2026 15:04:05.123 * Ready"),
    ("ClickHouse", "zone", "2026.03.05 15:04:05.123456 [ 7 ] {} <Information> ready"),
    ("Cassandra", "zone", "INFO  [main] 2026-03-05 15:04:05,123 Server.java:7 - ready"),
    ("Elasticsearch", "zone", "[2026-03-05T15:04:05,123][INFO ][o.e.n.Node] started"),
    ("Spark", "zone year-first", "26/03/05 15:04:05 INFO Executor: finished"),
    ("HDFS", "zone year-first", "260305 150405 148 INFO dfs.DataNode: received"),
    ("Cisco ASA", "zone", "Mar 05 2026 15:04:05: %ASA-6-302013: Built inbound"),
    ("Cisco IOS", "year", "000123: *Mar  5 14:04:05.123 UTC: %SYS-5-CONFIG_I: Configured"),
    ("Cisco NX-OS", "zone", "2026 Mar  5 15:04:05 sw1 %VSHD-5-CONFIG_I: Configured"),
    ("FortiGate", "zone", "date=2026-03-05 time=15:04:05 devname=\"fw\" action=\"deny\""),
    ("PAN-OS", "zone", "1,2026/03/05 15:04:05,012345678901,TRAFFIC,end"),
    ("Sophos UTM", "zone", "2026:03:05-15:04:05 fw ulogd[7]: action=\"drop\""),
    ("Check Point", "zone", "5Mar2026 15:04:05 drop fw >eth0"),
    ("MikroTik", "zone", "mar/05/2026 15:04:05 system,info user ann logged in"),
    ("Suricata", "zone month-first", "03/05/2026-15:04:05.123456  [**] [1:2:3] scan"),
    ("Snort", "zone month-first year", "03/05-15:04:05.123456  [**] [1:2:3] scan"),
    ("ASSP", "zone month-first", "Mar-05-26 15:04:05 [SSL-out] 10.1.2.3 negotiation failed"),
    ("Zeek", "", "1772719445.123456\tCab1\t10.1.2.3\t443"),
    ("Common Event Format", "", "CEF:0|Acme|Wall|1.0|7|denied|5|rt=1772719445000 src=10.1.2.3"),
    ("CloudFront", "zone", "2026-03-05\t15:04:05\tFRA2-C1\t392\t10.1.2.3\tGET"),
    ("AWS load balancer", "", "https 2026-03-05T14:04:05.186641Z app/lb/50dc 10.1.2.3:2817"),
    ("S3, access", "", "79a59df9 shop [05/Mar/2026:14:04:05 +0000] 10.1.2.3 ann"),
    ("Azure Storage", "", "1.0;2026-03-05T14:04:05.9241789Z;GetBlob;Success"),
    ("containerd", "", "2026-03-05T15:04:05.123456789+01:00 stdout F ready"),
    ("klog", "zone year", "I0305 15:04:05.123456       1 main.go:7] ready"),
    ("glog", "zone", "E20260305 15:04:05.123456  7 main.cc:7] failed"),
    ("Event Viewer", "zone month-first", "Information\t3/5/2026 3:04:05 PM\tService Control Manager\t7036"),
    ("Event Viewer, German", "zone", "Informationen,05.03.2026 15:04:05,Dienst,7036"),
    ("Event Viewer, XML", "", "<Event xmlns='x/win/2004/08/events'><TimeCreated SystemTime='2026-03-05T14:04:05.1234567Z'/>"),
    ("Windows DHCP", "zone month-first", "10,03/05/26,15:04:05,Assign,10.1.2.3,pc1"),
    ("Windows Netlogon", "zone month-first year", "03/05 15:04:05 [LOGON] [7] SamLogon: entered"),
    ("Windows CBS", "zone", "2026-03-05 15:04:05, Info   CBS    Loaded"),
    ("PowerShell", "zone", "Thursday, March 5, 2026 3:04:05 PM started"),
    ("syslog, RFC 3164", "zone year", "<34>Mar  5 15:04:05 web sshd[7]: Accepted publickey"),
    ("syslog, RFC 5424", "", "<34>1 2026-03-05T14:04:05.003Z web su - ID47 - failed"),
    ("auditd", "", "type=USER_LOGIN msg=audit(1772719445.123:456): pid=7"),
    ("Nagios", "", "[1772719445] SERVICE ALERT: web;HTTP;OK"),
    ("Mosquitto", "", "1772719445: New connection"),
    ("Zabbix", "zone", "  1234:20260305:150405.123 server started"),
    ("Android", "zone month-first year", "03-05 15:04:05.123  1702  2395 D WindowManager: shown"),
    ("Chromium", "zone year", "[7:9:0305/150405.123456:ERROR:main.cc(7)] failed"),
    ("java.util.logging", "zone", "Mar 05, 2026 3:04:05\u{202f}PM shop.Main run"),
    ("Python's logging", "zone", "2026-03-05 15:04:05,123 - shop - INFO - started"),
    ("loguru", "zone", "\x1b[32m2026-03-05 15:04:05.123\x1b[0m | \x1b[1mINFO\x1b[0m | started"),
    ("Ruby's Logger", "zone", "I, [2026-03-05T15:04:05.123456 #7]  INFO -- : started"),
    ("Serilog", "", "2026-03-05 15:04:05.123 +01:00 [INF] started"),
    ("NestJS", "zone month-first", "\x1b[32m[Nest] 7  - \x1b[39m03/05/2026, 3:04:05 PM \x1b[32m    LOG\x1b[39m started"),
    ("Moment.js", "zone", "March 5th 2026, 3:04:05 pm started"),
    ("pino", "", "{\"level\":30,\"time\":1772719445123,\"msg\":\"started\"}"),
    ("tracing in Docker", "", "{\"log\":\"\\u001b[2m2026-03-05T14:04:05.123456Z\\u001b[0m INFO started\\n\"}"),
    ("Logback", "unreadable", "15:04:05.123 [main] INFO shop.Main -- started"),
    ("Serilog, console", "unreadable", "[15:04:05 INF] started"),
    ("journalctl, German", "unreadable", "Mär 05 15:04:05 web sshd[7]: started"),
    ("java.util.logging, French", "unreadable", "mars 05, 2026 3:04:05 PM shop.Main run"),
];

const LATER_TIMES: &[&str] = &[
    "2020-01-01 00:00:00",
    "2040-03-05T10:00:00Z",
    "[01/Jan/2020:00:00:00 +0000]",
    "ts=1600000000",
    "Jan  1 10:00:00 2020",
    "20200101T000000Z",
];

/// The second, or else the warning.
fn read_at(line: &[u8], needs: &str, arrival_secs: i64) -> Result<i64, String> {
    let settings = StreamSettings {
        time_field: Some("__line__".into()),
        time_zone: needs.contains("zone").then(|| "Europe/Berlin".into()),
        date_order: needs.split(' ').find_map(|word| word.parse().ok()),
        infer_year: needs.split(' ').any(|word| word == "year"),
        ..StreamSettings::default()
    };
    let mut field = settings.reader().unwrap().unwrap();
    let time = field.read(line, arrival_secs as u64 * 1_000).map(|time| (time.ns / 1_000_000_000) as i64);
    time.ok_or_else(|| Unreadable::of(0, "s", &field).warning(false).unwrap())
}

fn read(line: &str, needs: &str) -> Result<i64, String> {
    read_at(line.as_bytes(), needs, WRITTEN_SECS + 310 * DAY_SECS)
}

#[test]
fn each_source_has_its_time_with_the_options_that_the_warning_prints() {
    let readable = Vec::from_iter(SOURCES.iter().filter(|(_, needs, _)| *needs != "unreadable"));
    assert!(10 * readable.len() >= 9 * SOURCES.len());
    let wrong = readable.into_iter().filter_map(|(name, needs, line)| {
        let (time, warning) = (read(line, needs), read(line, "").err().unwrap_or_default());
        let printed = ["--time-zone", "--date-order", "--infer-year"].map(|option| warning.contains(option));
        let needed = [needs.contains("zone"), needs.contains("first"), needs.ends_with("year")];
        (time != Ok(WRITTEN_SECS) || printed != needed).then(|| format!("{name}: {time:?} {warning}"))
    });
    assert_eq!(Vec::from_iter(wrong), [""; 0]);
}

#[test]
fn what_only_resembles_a_time_is_passed_over() {
    let starts = [
        "elapsed=00:00:03",
        "elapsed=00:00:03 done",
        "00:00:03",
        "00:00:03 done",
        "took 1.5 00:00:03 at",
        "step 3/5 00:00:03 at",
        "1600000000",
        "1600000000,",
        "2001:db8::10:20:30 - ann",
        "2001:10:11:12:13:14:15:16 a",
        "10:11:12:13:14:15 a",
        "10-11-12-13-14-15 a",
        "10.11.12.13:80 a",
        "10.10.11.12 00:00:03 a",
        "backup-20200101-120000 a",
        "20200101_120000.log:",
        "api.log.1.2020-01-01_12:00:00",
        "logs/2020-01-01-12:00:00.log:",
        "2020-01-01/a.log",
        "2026-03-05 a",
        "20200101 a",
        "12",
        "v1.2.30",
    ];
    let times = [
        "2026-03-05 3:04:05pm up",
        "Mar 5 15:04:05 2026 up",
        "05/Mar/2026:15:04:05 +0100",
        "2026-03-05|15:04:05 PM: suspend",
        "20260305T140405123Z up",
    ];
    let lines = starts.iter().flat_map(|start| times.map(|time| format!("{start} {time}")));
    assert_eq!(
        Vec::from_iter(lines.filter(|line| read(line, "zone year month-first") != Ok(WRITTEN_SECS))),
        [""; 0]
    );
}

#[test]
fn a_host_or_a_word_behind_a_time_does_not_change_it() {
    let hosts = [
        "PM-APP01",
        "AM-DB",
        "PM.example.org",
        "PM-0500",
        "pm",
        "AM",
        "CAT",
        "EST",
        "UTC-APP01",
        "GMT-01",
        "GMT.lan",
    ];
    let of_syslog =
        hosts.iter().flat_map(|host| ["sshd[7]: up", "kernel: up"].map(|rest| format!("{host} {rest}")));
    let words = [
        "PM-APP01 up",
        "AM-DB up",
        "PM.example.org up",
        "UTC-APP01 sshd[7]: up",
        "pm@example.org left",
        "PM/web up",
        "Amélie left",
        "Am Montag",
        "ESTÁ listo",
        "CAT=3",
        "+12.5 degrees",
        "-05% left",
    ];
    let texts =
        of_syslog.map(|text| ("Mar  5", text)).chain(words.map(|text| ("2026-03-05", text.to_owned())));
    for (date, text) in texts {
        for hour in [3, 12, 15] {
            let line = format!("{date} {hour:02}:04:05 {text}");
            assert_eq!(read(&line, "zone year"), Ok(WRITTEN_SECS + (hour - 15) * 3_600), "{line}");
        }
    }
}

#[test]
fn a_half_of_the_day_or_a_zone_may_be_joined_to_what_follows() {
    for line in [
        "2026-03-05 03:04:05 PM-INFO-up",
        "2026-03-05 3:04:05 PM-APP01 up",
        "2026-03-05 03:04:05PM-up",
        "03/05/2026 03:04:05 PM-User logged in",
        "2026-03-05 09:04:05 AM-05:00 up",
        "2026-03-05 03:04:05 PM app[7]: up",
        "Mar  5 03:04:05 PM web sshd[7]: up",
        "Mar  5 03:04:05 PM error: down",
        "Thu Mar  5 02:04:05 PM UTC 2026: up",
        "Mar  5 14:04:05 UTC sshd[7]: up",
        "2026-03-05 14:04:05 UTC-5f3a1b2c.1a-LOG:  up",
        "2026-03-05 09:04:05 EST postgres[7]: up",
    ] {
        assert_eq!(read(line, "zone year month-first"), Ok(WRITTEN_SECS), "{line}");
    }
}

#[test]
fn a_line_number_is_no_hour() {
    for line in ["12:05/Mar/2026:15:04:05 +0100", "7:05.03.2026 15:04:05 up", "12:2026-03-05 15:04:05 up"] {
        assert_eq!(read(line, "zone"), Ok(WRITTEN_SECS), "{line}");
    }
}

#[test]
fn a_time_of_day_may_stand_before_its_date() {
    for line in
        ["15:04:05 2026-03-05 up", "14:04:05.123 UTC Thu Mar 5 2026: up", "web [3:04:05 PM 3/5/2026] up"]
    {
        assert_eq!(read(line, "zone month-first"), Ok(WRITTEN_SECS), "{line}");
    }
}

#[test]
fn a_wrong_setting_and_a_partial_time_are_named() {
    for (line, cause) in [
        ("19/3/2026 15:04:05", "check the stream's --date-order"),
        ("2026-03-05 ann deleted all before 2020-01-01 00:00:00", "no time of day"),
        ("2026年3月5日 15:04:05 until 2040-01-01 00:00:00", "not recognized"),
        ("[05-Mar-2026 15:04:05 Europe/Bonn] up", "time zone is unknown"),
    ] {
        assert!(read(line, "zone month-first").unwrap_err().contains(cause), "{line}");
    }
}

#[test]
fn the_time_field_of_a_query_is_told_to_move_to_the_stream() {
    let mut field = TimeField::parse("__line__").unwrap().in_zone(Some("UTC")).unwrap();
    assert_eq!(field.time_ns(b"3/5/2026 3:04:05 PM"), None);
    let warning = Unreadable::of(0, "s", &field).warning(true).unwrap();
    assert!(warning.contains("set s --time-field __line__ --date-order"), "{warning}");
}

#[test]
fn an_inferred_year_allows_a_day_of_slack() {
    let secs = |text: &str| (parse_time_ns(text).unwrap() / 1_000_000_000) as i64;
    for (line, time) in [
        ("Jan  1 12:00:00 UTC", "2027-01-01T12:00:00Z"),
        ("Jan  1 12:00:01 UTC", "2026-01-01T12:00:01Z"),
        ("Feb 29 12:00:00 UTC", "2024-02-29T12:00:00Z"),
    ] {
        assert_eq!(read_at(line.as_bytes(), "year", secs("2026-12-31T12:00:00Z")), Ok(secs(time)));
    }
}

#[test]
fn no_later_time_changes_that_of_a_line() {
    for ((name, needs, line), later) in
        SOURCES.iter().flat_map(|source| LATER_TIMES.iter().map(move |later| (source, later)))
    {
        for settings in ["", "zone", "zone year", needs] {
            let (alone, longer) = (read(line, settings).ok(), format!("{line} until '{later}'"));
            assert!(alone.is_none_or(|secs| secs == WRITTEN_SECS), "{name}");
            assert_eq!(read(&longer, settings).ok(), alone, "{longer}");
            assert_eq!(read_at(&pushed(&longer), settings, WRITTEN_SECS).ok(), alone, "{longer}");
        }
    }
}

/// Formats of `strftime`, each with the settings that it may need.
const DATES: &[(&str, &str)] = &[
    ("%Y-%m-%d", ""),
    ("%Y%m%d", ""),
    ("%d/%b/%Y", ""),
    ("%a %B %-d, %Y", ""),
    ("%d.%m.%Y", ""),
    ("%-m/%-d/%Y", "month-first"),
    ("%d/%m/%y", "day-first"),
    ("%y-%m-%d", "year-first"),
    ("%b-%d-%y", "month-first"),
    ("%b %e", "year"),
    ("%d %b", "year"),
    ("W%m%d", "year"),
    ("%m-%d", "month-first year"),
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn any_date_beside_any_clock_is_right_or_unreadable(
        (secs, age_secs) in (1_000_000_000..3_000_000_000_i64, -DAY_SECS..360 * DAY_SECS),
        before in select(&["", "[", "<13>", "web-1 ", "::1 ann \"", "\x1b[2m", "elapsed=00:00:03 "][..]),
        (date, needs) in select(DATES),
        gap in select(&[" ", "\t", ", ", " - ", "][", "\",\"", "\x1b[0m \x1b[1;34m"][..]),
        clock in select(&["%T", "%T%.3f", "%T,%3f", "%-I:%M:%S %p", "%-I:%M:%S%P", "%I:%M:%S\u{202f}%p"][..]),
        later in select(LATER_TIMES),
    ) {
        let time = DateTime::from_timestamp(secs, 0).unwrap().format(&format!("{date}{gap}{clock}")).to_string();
        let line = format!("{before}{time} UTC valid until {later}");
        prop_assert_eq!(read_at(line.as_bytes(), needs, secs + age_secs), Ok(secs), "{}", line);
        prop_assert_eq!(read_at(line.as_bytes(), "", secs).unwrap_or(secs), secs, "{}", line);
    }

    #[test]
    fn no_line_panics(line in "([0-9]{1,2}|20[0-9]{2,6}|17[0-9]{8}|[-/:., TZI{\\\\<>\\]]|Mar|PM|15:04|\x1b\\[?|é){0,20}") {
        prop_assert!(!read(&line, "zone year day-first").is_err_and(|cause| cause.contains("streams set")));
    }
}
