package io.github.postrider;

import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientConnectionException;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Recognizes the failures that are no fault of an event. The tests compare the codes with sdk/vectors/errors.json. */
final class Outages {
  // A lost connection, a refused login, a shutdown, a full disk, too many connections, a read-only server.
  private static final Pattern STATES = Pattern.compile("08...|28...|57P0.|53100|53300|25006");
  // A full disk, too many connections (3), a read-only server (2), a killed or expired connection (2).
  private static final Set<Integer> MYSQL_CODES = Set.of(1021, 1040, 1203, 1226, 1290, 1836, 1927, 4031);
  private static final Set<String> CONFLICT_STATES = Set.of("40001", "40003", "40P01", "55P03");
  private static final Set<Integer> MYSQL_CONFLICTS = Set.of(1020, 1205, 1213, 3058, 3101);
  private static final Set<String> TIMEOUT_STATES = Set.of("57014", "25P03", "25P04");
  private static final Set<Integer> MYSQL_TIMEOUTS = Set.of(1969, 3024);
  private static final int MYSQL_PACKET_TOO_LARGE = 1153; // It has the state of a lost connection.
  // BUSY, LOCKED, READONLY, IOERR, FULL and CANTOPEN.
  private static final Set<Integer> SQLITE_CODES = Set.of(5, 6, 8, 10, 13, 14);
  // Names keep these libraries optional.
  private static final Set<String> CLASSES = Set.of(
      "com.mongodb.MongoConnectionPoolClearedException",
      "com.mongodb.MongoNodeIsRecoveringException",
      "com.mongodb.MongoNotPrimaryException",
      "com.mongodb.MongoSecurityException",
      "com.mongodb.MongoServerUnavailableException",
      "com.mongodb.MongoSocketException",
      "com.mongodb.MongoTimeoutException",
      "com.mongodb.MongoWriteConcernException",
      "java.net.ConnectException",
      "java.net.NoRouteToHostException",
      "java.net.UnknownHostException",
      "java.net.http.HttpConnectTimeoutException",
      "org.springframework.jdbc.CannotGetJdbcConnectionException");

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

  private static boolean hasCode(SQLException failure, Set<String> states, Set<Integer> mysqlCodes) {
    return states.contains(String.valueOf(failure.getSQLState())) || mysqlCodes.contains(failure.getErrorCode());
  }

  static boolean isOutage(Throwable failure) {
    if (failure instanceof SQLException sql) {
      return isSqlOutage(sql) || hasCode(sql, CONFLICT_STATES, MYSQL_CONFLICTS);
    }
    for (Class<?> type = failure.getClass(); type != null; type = type.getSuperclass()) {
      if (CLASSES.contains(type.getName())) {
        return true;
      }
      if (type.getName().equals("com.mongodb.MongoException")) {
        return MongoOutages.isOutage(failure);
      }
    }
    // Its subclass, for an unsupported nested transaction, is a mistake of the application.
    return failure.getClass().getName().equals("org.springframework.transaction.CannotCreateTransactionException");
  }

  private static boolean isSqlOutage(SQLException failure) {
    int code = failure.getErrorCode();
    if (failure.getClass().getName().startsWith("org.sqlite.")) {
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
