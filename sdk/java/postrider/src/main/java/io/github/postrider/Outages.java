package io.github.postrider;

import java.io.IOException;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientConnectionException;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Recognizes the failures that may be no fault of an event. Only a conflict and a connection that was never made
 * are certain, and the relay checks the others. The tests compare the codes with sdk/vectors/errors.json.
 */
final class Outages {
  // A lost connection, a refused login, a missing database, a shutdown, no resources, an I/O error, a read-only server.
  private static final Pattern STATES = Pattern.compile("08...|28...|3D000|57P0.|53...|58...|25006");
  private static final Set<Integer> MYSQL_CODES = Set.of(
      1040, 1044, 1049, 1203, 1226, // no connection
      1021, 1041, 1114, 1290, 1792, 1836, // no resources, or a replica
      1317, 1927, 4031); // a killed query or connection
  private static final Set<String> UNCONNECTED_STATES =
      Set.of("08001", "08004", "28000", "28P01", "3D000", "53300", "57P03");
  private static final Set<Integer> MYSQL_UNCONNECTED = Set.of(1040, 1044, 1049, 1203);
  private static final Set<String> CONFLICT_STATES = Set.of("40001", "40003", "40P01", "55P03");
  private static final Set<Integer> MYSQL_CONFLICTS = Set.of(1020, 1205, 1213, 3058, 3101);
  private static final Set<String> TIMEOUT_STATES = Set.of("57014", "25P03", "25P04");
  private static final Set<Integer> MYSQL_TIMEOUTS = Set.of(1969, 3024);
  private static final int MYSQL_PACKET_TOO_LARGE = 1153; // It has the state of a lost connection.
  // BUSY, LOCKED, READONLY, IOERR, FULL and CANTOPEN.
  private static final Set<Integer> SQLITE_CODES = Set.of(5, 6, 8, 10, 13, 14);
  // Names keep these libraries optional.
  private static final Set<String> UNCONNECTED = Set.of(
      "com.mongodb.MongoSecurityException",
      "com.mongodb.MongoSocketOpenException",
      "com.mongodb.MongoTimeoutException",
      "java.net.ConnectException",
      "java.net.NoRouteToHostException",
      "java.net.UnknownHostException",
      "java.net.http.HttpConnectTimeoutException",
      "org.springframework.jdbc.CannotGetJdbcConnectionException");
  private static final Set<String> CLASSES = Set.of(
      "com.mongodb.MongoConnectionPoolClearedException",
      "com.mongodb.MongoNodeIsRecoveringException",
      "com.mongodb.MongoNotPrimaryException",
      "com.mongodb.MongoServerUnavailableException",
      "com.mongodb.MongoSocketException",
      "com.mongodb.MongoWriteConcernException");
  // These are an outage only as a guess.
  private static final Set<String> LOOKALIKES = Set.of(
      "java.net.SocketException",
      "java.net.SocketTimeoutException",
      "java.net.http.HttpTimeoutException",
      "javax.net.ssl.SSLException",
      "org.apache.hc.core5.http.NoHttpResponseException");
  // How the JDK's HttpClient and OkHttp report a server that hangs up.
  private static final Pattern HANG_UP = Pattern.compile("received no bytes|unexpected end of stream on");
  // How Jakarta Mail reports a server that greets with "not available", or hangs up instead.
  private static final Pattern SMTP_CLOSED = Pattern.compile("SMTP host: .*, response: (421|\\[EOF])");

  private Outages() {}

  /** Returns the failure and its causes, outermost first. */
  static List<Throwable> causes(Throwable failure) {
    List<Throwable> causes = new ArrayList<>();
    for (Throwable cause = failure; cause != null && !causes.contains(cause); cause = cause.getCause()) {
      causes.add(cause);
    }
    return causes;
  }

  /**
   * Reports whether an outage made the rollback fail. The handler's own exception then proves nothing: for
   * example, Hibernate 7 answers a lost connection by finding no entity.
   */
  static boolean preventedRollback(List<Throwable> causes) {
    return causes.stream().noneMatch(e -> e instanceof SQLException sql && sql.getErrorCode() == MYSQL_PACKET_TOO_LARGE)
        && causes.stream().flatMap(e -> Stream.of(e.getSuppressed())).flatMap(e -> causes(e).stream())
            .anyMatch(Outages::isOutage);
  }

  /** Reports whether the server has ended a statement or a transaction that took too long. */
  static boolean timedOut(Throwable failure) {
    for (Throwable cause : causes(failure)) {
      if (cause instanceof RetryLaterException || cause instanceof NeverRetryException) {
        return false;
      }
      if (cause instanceof SQLException sql && hasCode(sql, TIMEOUT_STATES, MYSQL_TIMEOUTS)) {
        return true;
      }
      if (cause.getClass().getName().equals("com.mongodb.MongoExecutionTimeoutException")) {
        return true;
      }
    }
    return false;
  }

  /** Reports whether the handler has asked for a retry, has met a conflict, or has got no connection. */
  static boolean isCertain(Throwable failure) {
    if (failure instanceof SQLException sql) {
      if (isSqlite(sql)) {
        return Set.of(5, 6).contains(sql.getErrorCode() & 0xff);
      }
      boolean poolTimeout = sql instanceof SQLTransientConnectionException && sql.getSQLState() == null;
      return poolTimeout
          || hasCode(sql, UNCONNECTED_STATES, MYSQL_UNCONNECTED)
          || hasCode(sql, CONFLICT_STATES, MYSQL_CONFLICTS);
    }
    return failure instanceof RetryLaterException
        || isOneOf(failure, UNCONNECTED)
        || beganNoTransaction(failure)
        || (isMongo(failure) && MongoOutages.isConflict(failure));
  }

  /** Reports whether a server's outage causes this ordinary failure too. */
  static boolean isLookalike(Throwable failure) {
    String message = String.valueOf(failure.getMessage());
    return isOneOf(failure, LOOKALIKES)
        || (failure instanceof IOException && HANG_UP.matcher(message).find())
        || SMTP_CLOSED.matcher(message).find();
  }

  private static boolean isOneOf(Throwable failure, Set<String> classes) {
    for (Class<?> type = failure.getClass(); type != null; type = type.getSuperclass()) {
      if (classes.contains(type.getName())) {
        return true;
      }
    }
    return false;
  }

  private static boolean isMongo(Throwable failure) {
    return isOneOf(failure, Set.of("com.mongodb.MongoException"));
  }

  private static boolean isSqlite(SQLException failure) {
    return failure.getClass().getName().startsWith("org.sqlite.");
  }

  private static boolean hasCode(SQLException failure, Set<String> states, Set<Integer> mysqlCodes) {
    return states.contains(String.valueOf(failure.getSQLState())) || mysqlCodes.contains(failure.getErrorCode());
  }

  static boolean isOutage(Throwable failure) {
    if (failure instanceof SQLException sql) {
      return isSqlOutage(sql) || hasCode(sql, CONFLICT_STATES, MYSQL_CONFLICTS);
    }
    return isOneOf(failure, UNCONNECTED)
        || isOneOf(failure, CLASSES)
        || beganNoTransaction(failure)
        || (isMongo(failure) && MongoOutages.isOutage(failure));
  }

  private static boolean beganNoTransaction(Throwable failure) {
    // Its subclass, for an unsupported nested transaction, is a mistake of the application.
    return failure.getClass().getName().equals("org.springframework.transaction.CannotCreateTransactionException");
  }

  private static boolean isSqlOutage(SQLException failure) {
    int code = failure.getErrorCode();
    if (isSqlite(failure)) {
      return SQLITE_CODES.contains(code & 0xff);
    }
    String state = failure.getSQLState();
    if (state != null) {
      return MYSQL_CODES.contains(code) || (code != MYSQL_PACKET_TOO_LARGE && STATES.matcher(state).matches());
    }
    // Only pools leave out the state. MariaDB's driver also uses the first class for a trigger's refusal.
    return failure instanceof SQLTransientConnectionException
        || failure instanceof SQLNonTransientConnectionException
        || failure instanceof SQLRecoverableException
        || "Connection is closed".equals(failure.getMessage()); // HikariCP, after it has dropped the connection
  }
}
