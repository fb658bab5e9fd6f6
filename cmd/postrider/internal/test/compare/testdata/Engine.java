import io.debezium.embedded.Connect;
import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.nats.client.JetStream;
import io.nats.client.Nats;
import io.nats.client.Options;
import io.nats.client.impl.Headers;
import java.io.Reader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.connect.source.SourceRecord;

/**
 * Relays from Debezium's embedded engine to JetStream. It publishes a whole batch before it waits
 * for the acknowledgements. The arguments are a properties file and the URL of NATS.
 */
public class Engine {
    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(args[0]))) {
            settings.load(file);
        }
        Options options = Options.builder()
            .server(args[1])
            .connectionTimeout(Duration.ofMinutes(1)) // a JVM that starts on a busy machine misses the default
            .maxMessagesInOutgoingQueue(20_000)
            .build();
        JetStream stream = Nats.connect(options).jetStream();
        DebeziumEngine.create(Connect.class).using(settings).notifying((batch, committer) -> {
            publish(stream, batch);
            for (var event : batch) {
                committer.markProcessed(event);
            }
            committer.markBatchFinished();
        }).build().run();
    }

    private static void publish(JetStream stream, List<ChangeEvent<SourceRecord, SourceRecord>> batch) {
        List<CompletableFuture<?>> acks = new ArrayList<>(batch.size());
        for (var event : batch) {
            SourceRecord row = event.value();
            Headers headers = new Headers()
                .put("Nats-Msg-Id", row.headers().lastWithName("id").value().toString())
                .put("key", row.key().toString());
            acks.add(stream.publishAsync(row.topic(), headers, row.value().toString().getBytes(StandardCharsets.UTF_8)));
        }
        acks.forEach(CompletableFuture::join);
    }
}
