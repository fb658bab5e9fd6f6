package io.github.postrider;

import com.mongodb.MongoBulkWriteException;
import com.mongodb.MongoException;
import java.util.Set;

/** The part of {@link Outages} that needs MongoDB's driver, which is optional. */
final class MongoOutages {
  private static final Set<Integer> CODES = Set.of(
      6, 7, 18, 89, 9001, // no connection or no login
      91, 133, 134, 189, 10107, 11600, 11602, 13435, 13436, // no primary, also of a shard
      112, // a write conflict
      319, 14031); // a database that moves to another shard, or a full disk

  private MongoOutages() {}

  static boolean isOutage(Throwable failure) {
    if (failure instanceof MongoBulkWriteException bulk) {
      return bulk.getWriteErrors().isEmpty()
          ? bulk.getWriteConcernError() != null
          : CODES.contains(bulk.getWriteErrors().get(0).getCode());
    }
    return failure instanceof MongoException mongo && CODES.contains(mongo.getCode());
  }
}
