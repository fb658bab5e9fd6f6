package io.github.postrider;

import java.util.List;

/**
 * What one pass of a relay has done. See {@link Relay.Builder#drain()}.
 *
 * @param delivered the number of delivered events
 * @param dropped the number of events that their routes have dropped
 * @param dead the number of new dead letters
 * @param left what was due and is still in the outbox
 */
public record DrainReport(long delivered, long dropped, long dead, List<Leftover> left) {
  /** Copies the list. */
  public DrainReport {
    left = List.copyOf(left);
  }

  /**
   * Due events that a pass has not delivered.
   *
   * @param database the database's name in the configuration
   * @param what the events, such as "2 held events"
   * @param why the cause
   */
  public record Leftover(String database, String what, String why) {}

  /** Reads the last line of the relay's log, or throws the error that it tells of. */
  static DrainReport of(Json line) {
    if (!line.member("error").isNull()) {
      String hint = line.member("hint").string();
      throw new PostriderException(line.member("error").string() + (hint.isEmpty() ? "" : "\nhint: " + hint));
    }
    Json report = line.member("report");
    List<Leftover> left = report.member("left").elements().stream()
        .map(each -> new Leftover(each.member("database").string(), each.member("what").string(), each.member("why").string()))
        .toList();
    return new DrainReport(count(report, "delivered"), count(report, "dropped"), count(report, "dead"), left);
  }

  private static long count(Json report, String name) {
    return Long.parseLong(String.valueOf(report.member(name).scalar()));
  }
}
