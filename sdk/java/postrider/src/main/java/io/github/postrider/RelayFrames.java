package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.lang.System.Logger.Level;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/** The frames in which a relay sends events and gets their outcomes. See docs/internals/handler-stream.md. */
final class RelayFrames {
  private static final int SIZES_BYTES = 8;
  private static final int MAX_HEAD = 64 << 20;

  private RelayFrames() {}

  /** A frame from the relay. */
  sealed interface Frame {}

  record Call(String name, Received event) implements Frame {}

  record Timeout(String name) implements Frame {}

  record Output(String text) implements Frame {}

  /**
   * Returns the next frame, or null if no whole one is left.
   *
   * @throws ProtocolException if the frame is broken; the message does not quote it
   */
  static @Nullable Frame read(InputStream in) throws IOException {
    ByteBuffer sizes = ByteBuffer.wrap(in.readNBytes(SIZES_BYTES));
    if (sizes.remaining() < SIZES_BYTES) {
      return null;
    }
    int headSize = sizes.getInt();
    int bodySize = sizes.getInt();
    if (Integer.compareUnsigned(headSize, MAX_HEAD) > 0 || bodySize < 0) {
      throw new ProtocolException("impossible sizes");
    }
    byte[] head = in.readNBytes(headSize);
    byte[] body = in.readNBytes(bodySize);
    if (head.length < headSize || body.length < bodySize) {
      return null;
    }
    try {
      return frame(Json.of(head).members(), body);
    } catch (IllegalArgumentException quotesTheEvent) {
      throw new ProtocolException("its head is not the expected JSON");
    }
  }

  private static Frame frame(Map<String, Json> head, byte[] body) {
    return switch (field(head, "kind").string()) {
      case "event" -> new Call(field(head, "call").string(), event(head, body));
      case "timeout" -> new Timeout(field(head, "call").string());
      case "output" -> new Output(new String(body, UTF_8));
      default -> throw new IllegalArgumentException("an unknown kind");
    };
  }

  private static Received event(Map<String, Json> head, byte[] body) {
    Map<String, String> attributes = Map.of(
        "specversion", "1.0",
        "id", field(head, "id").string(),
        "source", field(head, "source").string(),
        "subject", field(head, "key").string(),
        "type", field(head, "type").string(),
        "time", field(head, "created").string(),
        "dataschemaversion", integer(head, "schema_version"),
        "subjectversion", integer(head, "subject_version"),
        "generation", integer(head, "generation"));
    boolean tombstone = "true".equals(field(head, "tombstone").scalar());
    return new Received(field(head, "topic").string(), attributes, field(head, "headers").strings(),
        field(head, "content_type").string(), tombstone ? null : body, attempt(head));
  }

  private static Received.Attempt attempt(Map<String, Json> head) {
    int number = head.containsKey("attempt") ? Integer.parseInt(integer(head, "attempt")) : 1;
    boolean last = head.containsKey("last_attempt") && "true".equals(field(head, "last_attempt").scalar());
    return new Received.Attempt(number, last);
  }

  private static String integer(Map<String, Json> head, String name) {
    return Long.toString(Long.parseLong(String.valueOf(field(head, name).scalar())));
  }

  private static Json field(Map<String, Json> head, String name) {
    Json value = head.get(name);
    if (value == null) {
      throw new IllegalArgumentException(name + " is missing");
    }
    return value;
  }

  /**
   * Writes to a relay's standard input from any thread. No thread waits for another: the one that is writing also
   * takes the frames that come meanwhile.
   */
  static final class Sender {
    private final OutputStream buffered;
    private final Queue<byte[]> heads = new ConcurrentLinkedQueue<>();
    private final ReentrantLock writing = new ReentrantLock();

    Sender(OutputStream buffered) {
      this.buffered = buffered;
    }

    void send(String head) {
      heads.add(head.getBytes(UTF_8));
      while (!heads.isEmpty() && writing.tryLock()) {
        try {
          flush();
        } catch (IOException e) { // The relay has ended, and the next one repeats its events.
          Relay.LOG.log(Level.DEBUG, "cannot write to the relay", e);
        } finally {
          writing.unlock();
        }
      }
    }

    private void flush() throws IOException {
      for (byte[] head = heads.poll(); head != null; head = heads.poll()) {
        buffered.write(ByteBuffer.allocate(SIZES_BYTES).putInt(head.length).array());
        buffered.write(head);
      }
      buffered.flush();
    }
  }
}
