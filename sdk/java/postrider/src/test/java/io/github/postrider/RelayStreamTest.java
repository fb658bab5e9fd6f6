package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.ProtocolException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.Timeout;

@Timeout(300)
class RelayStreamTest {
  private record Read(List<Received> events, String output, boolean broken) {}

  @TestFactory
  Stream<DynamicTest> frames() throws IOException {
    return Vectors.each("frames", vector -> {
      byte[] bytes = Vectors.bytes(vector.get("bytes"));
      if (vector.has("events")) {
        Read got = read(bytes);
        assertEquals(vector.has("broken"), got.broken());
        assertEquals(vector.path("output").asText(), got.output());
        assertEquals(vector.get("events").size(), got.events().size());
        for (int i = 0; i < got.events().size(); i++) {
          assertEvent(vector.get("events").get(i), got.events().get(i));
        }
      } else {
        var pipe = new ByteArrayOutputStream();
        var sender = new RelayFrames.Sender(pipe);
        vector.get("heads").forEach(head -> sender.send(head.toString()));
        assertEquals(!vector.has("broken"), Arrays.equals(bytes, pipe.toByteArray()));
      }
    });
  }

  @Test
  void aDamagedFrameIsReadOrRefused() throws IOException {
    var random = new Random(1);
    byte[] whole = eventFrame();
    for (int round = 0; round < 10_000; round++) {
      byte[] damaged = whole.clone();
      damaged[random.nextInt(damaged.length)] = (byte) random.nextInt();
      assertTrue(read(damaged).events().size() <= 1); // Any other exception would end the supervisor.
    }
  }

  @Test
  void eachEndOfACallHasAnOutcome() throws Exception {
    assertEquals("delivered  0", outcome(event -> Thread.currentThread().interrupt()));
    assertEquals("failed java.lang.StackOverflowError 0", outcome(event -> {
      throw new StackOverflowError("private");
    }));
    assertEquals("never_retry java.io.IOException 0", outcome(event -> {
      throw new IOException(new NeverRetryException("private"));
    }));
    assertEquals("retry_later io.github.postrider.RetryLaterException 7", outcome(event -> {
      throw new RetryLaterException("private", Duration.ofSeconds(7));
    }));
  }

  private static String outcome(Relay.Handler handler) throws Exception {
    var heads = new LinkedBlockingQueue<byte[]>();
    try (var calls = new RelayCalls(handler, 1)) {
      calls.attach(new RelayFrames.Sender(new ByteArrayOutputStream() {
        @Override
        public void flush() {
          heads.add(Arrays.copyOfRange(buf, 8, count));
          reset();
        }
      }));
      heads.clear();
      calls.serve(new ByteArrayInputStream(eventFrame()), line -> {});
      JsonNode head = Vectors.MAPPER.readTree(heads.take());
      assertFalse(head.toString().contains("private"));
      return head.get("kind").asText() + " " + head.get("class").asText() + " " + head.get("delay");
    }
  }

  private static byte[] eventFrame() throws IOException {
    return Vectors.bytes(Vectors.MAPPER.readTree(Path.of("../../vectors/frames.json").toFile()).get(0).get("bytes"));
  }

  private static Read read(byte[] bytes) throws IOException {
    var in = new ByteArrayInputStream(bytes);
    var events = new ArrayList<Received>();
    var output = new StringBuilder();
    try {
      for (var frame = RelayFrames.read(in); frame != null; frame = RelayFrames.read(in)) {
        if (frame instanceof RelayFrames.Call call) {
          events.add(call.event());
        } else if (frame instanceof RelayFrames.Output printed) {
          output.append(printed.text());
        }
      }
    } catch (ProtocolException broken) {
      return new Read(events, output.toString(), true);
    }
    return new Read(events, output.toString(), false);
  }

  private static void assertEvent(JsonNode want, Received got) {
    assertEquals(
        Stream.of("id", "source", "topic", "key", "type", "content_type", "schema_version", "subject_version", "generation")
            .map(name -> Vectors.text(want.get(name))).toList(),
        Stream.of(got.id(), got.source(), got.topic(), got.key(), got.type(), got.contentType(), got.schemaVersion(),
            got.subjectVersion(), got.generation()).map(Object::toString).toList());
    assertEquals(Vectors.map(want.get("headers"), Vectors::text), got.headers());
    assertEquals(Vectors.time(want.get("created")), got.created());
    assertArrayEquals(Vectors.bytes(want.get("payload")), got.payload());
  }
}
