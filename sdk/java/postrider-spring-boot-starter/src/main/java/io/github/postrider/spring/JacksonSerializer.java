package io.github.postrider.spring;

import java.io.IOException;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;

/** Serializes with the application's mapper bean. Nested classes keep both Jackson versions optional. */
final class JacksonSerializer implements PayloadSerializer {
  private final SingletonSupplier<PayloadSerializer> mapper;

  JacksonSerializer(BeanFactory beans) {
    mapper = SingletonSupplier.of(() -> find(beans));
  }

  @Override
  public byte[] serialize(Object payload) throws IOException {
    return mapper.obtain().serialize(payload);
  }

  private static PayloadSerializer find(BeanFactory beans) {
    ClassLoader loader = JacksonSerializer.class.getClassLoader();
    PayloadSerializer found = null;
    if (ClassUtils.isPresent("tools.jackson.databind.ObjectMapper", loader)) {
      found = Version3.find(beans);
    }
    if (found == null && ClassUtils.isPresent("com.fasterxml.jackson.databind.ObjectMapper", loader)) {
      found = Version2.find(beans);
    }
    if (found == null) {
      throw new IllegalStateException(
          "the application has no Jackson mapper bean (hint: add spring-boot-starter-json, define a"
              + " PayloadSerializer bean, or write an Event with a payload of text or bytes)");
    }
    return found;
  }

  // Jackson takes an ObjectId for a bean, and writes only its time. A copy of the mapper corrects that default.
  private static final class Version2 {
    static @Nullable PayloadSerializer find(BeanFactory beans) {
      var mapper = beans.getBeanProvider(com.fasterxml.jackson.databind.ObjectMapper.class).getIfAvailable();
      if (mapper != null && ObjectIds.TYPE != null && ObjectIds.areLostBy(mapper::writeValueAsBytes)) {
        try {
          mapper = mapper.copy().registerModule(new com.fasterxml.jackson.databind.module.SimpleModule("postrider")
              .addSerializer(ObjectIds.TYPE, com.fasterxml.jackson.databind.ser.std.ToStringSerializer.instance));
        } catch (IllegalStateException e) {
          LogFactory.getLog(JacksonSerializer.class).warn("an ObjectId in a payload keeps only its time, because"
              + " the mapper cannot be copied (hint: register ToStringSerializer for ObjectId)", e);
        }
      }
      return mapper == null ? null : mapper::writeValueAsBytes;
    }
  }

  private static final class Version3 {
    static @Nullable PayloadSerializer find(BeanFactory beans) {
      var mapper = beans.getBeanProvider(tools.jackson.databind.ObjectMapper.class).getIfAvailable();
      if (mapper != null && ObjectIds.TYPE != null && ObjectIds.areLostBy(mapper::writeValueAsBytes)) {
        mapper = mapper.rebuild().addModule(new tools.jackson.databind.module.SimpleModule("postrider")
            .addSerializer(ObjectIds.TYPE, tools.jackson.databind.ser.std.ToStringSerializer.instance)).build();
      }
      return mapper == null ? null : mapper::writeValueAsBytes;
    }
  }
}
