package io.github.postrider;

import com.mongodb.MongoBulkWriteException;
import com.mongodb.MongoException;
import java.util.Set;

/** The part of {@link Outages} that needs MongoDB's driver, which is optional. */
final class MongoOutages {
  private static final Set<Integer> CODES = Set.of(
      6, 7, 18, 89, 9001, // no connection or no login
      91, 133, 134, 189, 10107, 11600, 11602, 13435, 13436, // no primary, also of a shard
      319, 14031); // a database that moves to another shard, or a full disk

  // A lock timeout, a write conflict, and a transaction that the server has aborted.
  private static final Set<Integer> CONFLICTS = Set.of(24, 112, 251);

  private MongoOutages() {}

  static boolean isConflict(Throwable failure) {
    return CONFLICTS.contains(codeOf(failure));
  }

  static boolean isOutage(Throwable failure) {
    if (failure instanceof MongoBulkWriteException bulk && bulk.getWriteErrors().isEmpty()) {
      return bulk.getWriteConcernError() != null;
    }
    return CODES.contains(codeOf(failure)) || isConflict(failure);
  }

  private static int codeOf(Throwable failure) {
    if (failure instanceof MongoBulkWriteException bulk && !bulk.getWriteErrors().isEmpty()) {
      return bulk.getWriteErrors().getFirst().getCode();
    }
    return failure instanceof MongoException mongo ? mongo.getCode() : 0;
  }
}
