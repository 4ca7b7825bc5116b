// Sends batches of events with retries, and searches. docs/clients.md says how to run it.
import java.io.IOException;
import java.net.*;
import java.net.http.*;
import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.time.*;
import java.util.*;

public class Audit {
    static final String SERVER = "http://127.0.0.1:8001";
    static final HttpClient CLIENT = HttpClient.newHttpClient();

    static String call(String path, HttpRequest.Builder builder) throws IOException, InterruptedException {
        var request = builder.uri(URI.create(SERVER + path)).timeout(Duration.ofSeconds(30))
            .header("Authorization", "Bearer " + System.getenv("SCRIBE_API_KEY")).build();
        var deadline = Instant.now().plus(Duration.ofMinutes(4));
        while (true) {
            IOException failure;
            boolean mayRetry = true;
            long seconds = 1;
            try {
                var response = CLIENT.send(request, HttpResponse.BodyHandlers.ofString());
                if (response.statusCode() == 200) return response.body();
                failure = new IOException(response.statusCode() + ": " + response.body());
                mayRetry = Set.of(429, 502, 503, 504).contains(response.statusCode());
                seconds = response.headers().firstValue("Retry-After")
                    .filter(text -> text.matches("\\d{1,9}")).map(Long::parseLong).orElse(seconds);
            } catch (IOException noAnswer) {
                failure = noAnswer;
            }
            if (!mayRetry || Instant.now().plusSeconds(seconds).isAfter(deadline)) throw failure;
            System.err.println("retrying after " + failure);
            Thread.sleep(seconds * 1000);
        }
    }

    /** Numbers its requests, so that the ledger keeps one row for all of them. Give each thread its own. */
    static class Writer {
        final byte[] id = new byte[16];
        long number;

        void append(String batch) throws IOException, InterruptedException {
            if (number == 0) new SecureRandom().nextBytes(id);
            long next = number + 1;
            number = 0; // After a failure the batch may still be stored, so the next one needs a new writer.
            call("/api/v1/events/audit", HttpRequest.newBuilder().POST(HttpRequest.BodyPublishers.ofString(batch))
                .header("Content-Type", "application/x-ndjson")
                .header("Idempotency-Key", "scribe-writer/" + HexFormat.of().formatHex(id) + "/" + next));
            number = next;
        }
    }

    public static void main(String[] args) throws Exception {
        var writer = new Writer();
        writer.append("""
            {"user":"u17","action":"login"}
            {"user":"u42","action":"refund"}
            """);
        writer.append("{\"user\":\"u42\",\"action\":\"logout\"}");

        var query = URLEncoder.encode("{stream=\"audit\"} | json | user=\"u17\"", StandardCharsets.UTF_8);
        var since = Instant.now().minus(Duration.ofHours(1));
        System.out.print(call("/api/v1/records?format=ndjson&since=" + since + "&query=" + query, HttpRequest.newBuilder()));
    }
}
