package io.github.postrider.spring;

import jakarta.persistence.Entity;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.time.temporal.TemporalAmount;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.hibernate.collection.spi.PersistentCollection;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanUtils;
import org.springframework.util.ReflectionUtils;

/** Finds JPA entities in a payload. A flush can change them, for example by raising a version. */
final class EntityReferences {
  private EntityReferences() {}

  /** Reports whether the payload refers to an entity, or to an object whose fields cannot be read. */
  static boolean possibleIn(@Nullable Object payload) {
    Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    List<@Nullable Object> found = new ArrayList<>();
    found.add(payload);
    for (int i = 0; i < found.size(); i++) {
      Object value = found.get(i);
      if (value == null || BeanUtils.isSimpleProperty(value.getClass()) || value instanceof TemporalAmount
          || !seen.add(value)) {
        continue;
      }
      if (value instanceof PersistentCollection) {
        return true; // Reading it could load it.
      } else if (value instanceof Collection<?> items) {
        found.addAll(items);
      } else if (value instanceof Map<?, ?> map) {
        found.addAll(map.values());
      } else if (value instanceof Object[] items) {
        found.addAll(Arrays.asList(items));
      } else if (value instanceof Optional<?> optional) {
        optional.ifPresent(found::add);
      } else if (!addFields(value, found)) {
        return true;
      }
    }
    return false;
  }

  /** Adds the values of an object's fields, or returns false for an entity or an unreadable object. */
  private static boolean addFields(Object value, List<@Nullable Object> found) {
    for (Class<?> type = value.getClass(); type != null; type = type.getSuperclass()) {
      if (type.isAnnotationPresent(Entity.class)) {
        return false;
      }
      for (Field field : type.getDeclaredFields()) {
        if (!Modifier.isStatic(field.getModifiers()) && !field.getType().isPrimitive()) {
          if (!field.trySetAccessible()) {
            return false;
          }
          found.add(ReflectionUtils.getField(field, value));
        }
      }
    }
    return true;
  }
}
