package io.github.postrider.spring;

import java.io.IOException;
import java.util.Arrays;
import org.bson.types.ObjectId;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/** Recognizes MongoDB's ids, whose class an application may lack. */
final class ObjectIds {
  static final @Nullable Class<?> TYPE =
      ClassUtils.isPresent("org.bson.types.ObjectId", ObjectIds.class.getClassLoader()) ? ObjectId.class : null;

  private ObjectIds() {}

  static boolean isInstance(Object value) {
    return TYPE != null && TYPE.isInstance(value);
  }

  /** Reports whether the serializer fails to tell two ids of the same second apart. */
  static boolean areLostBy(PayloadSerializer serializer) {
    try {
      return Arrays.equals(serializer.serialize(new ObjectId(1, 1)), serializer.serialize(new ObjectId(1, 2)));
    } catch (IOException | RuntimeException e) {
      return true;
    }
  }
}
