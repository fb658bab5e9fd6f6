package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.mongodb.MongoBulkWriteException;
import com.mongodb.MongoException;
import com.mongodb.MongoSocketReadException;
import com.mongodb.ServerAddress;
import com.mongodb.bulk.BulkWriteError;
import com.mongodb.bulk.BulkWriteResult;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.bson.BsonDocument;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class FailureResponseTest {
  @ParameterizedTest
  @CsvSource({
    "08006, 0, 503", "57P01, 0, 503", "25006, 0, 503", "HY000, 1290, 503", ", 0, 503",
    "23505, 0, 500", "57014, 0, 503", "45000, 1644, 500", "08S01, 1153, 500"
  })
  void onlyAnOutageSparesTheAttempt(String state, int code, int status) {
    var failure = new IllegalStateException(new SQLTransientConnectionException("planned", state, code));
    assertEquals(status, FailureResponse.of(failure).status());
  }

  @Test
  void recognizesMongoDbAndSqlite() {
    assertEquals(503, FailureResponse.of(new MongoSocketReadException("planned", new ServerAddress())).status());
    assertEquals(500, FailureResponse.of(new MongoException(11000, "duplicate key")).status());
    var failure = assertThrows(SQLException.class, () -> DriverManager.getConnection("jdbc:sqlite:target"));
    assertEquals(503, FailureResponse.of(failure).status());
  }

  @ParameterizedTest
  @CsvSource({"133, 503", "319, 503", "14031, 503", "121, 500"})
  void theCodeOfAMongoDbErrorDecides(int code, int status) {
    assertEquals(status, FailureResponse.of(new MongoException(code, "planned")).status());
    var errors = List.of(new BulkWriteError(code, "planned", new BsonDocument(), 0));
    var bulk =
        new MongoBulkWriteException(BulkWriteResult.unacknowledged(), errors, null, new ServerAddress(), Set.of());
    assertEquals(status, FailureResponse.of(bulk).status());
  }

  @Test
  void aLostConnectionOverrulesTheHandler() {
    var failure = new NeverRetryException("no such order");
    assertEquals(413, FailureResponse.of(failure).status());
    assertEquals("never", FailureResponse.of(failure).headers().get("Postrider-Retry"));
    failure.addSuppressed(new IllegalStateException(new SQLException("closed", "08003")));
    assertEquals(503, FailureResponse.of(failure).status());
  }

  @Test
  void roundsTheDelayUp() {
    Map.of(1, "1", 1000, "1", 1001, "2").forEach((millis, seconds) -> assertEquals(
        new FailureResponse(503, Map.of("Retry-After", seconds)),
        FailureResponse.of(new RetryLaterException("busy", Duration.ofMillis(millis)))));
    assertEquals(Map.of(), FailureResponse.of(new RetryLaterException("busy", Duration.ofDays(-1))).headers());
  }

  @Test
  void endsAtACycleOfCauses() {
    var failure = new IllegalStateException();
    failure.initCause(new IllegalStateException(failure));
    assertEquals(500, FailureResponse.of(failure).status());
  }
}
