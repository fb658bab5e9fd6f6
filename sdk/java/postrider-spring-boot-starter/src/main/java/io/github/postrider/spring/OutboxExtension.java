package io.github.postrider.spring;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Gives a test method a {@link TestOutbox} that starts to watch when the method is called. */
final class OutboxExtension implements ParameterResolver {
  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    return parameter.getParameter().getType() == TestOutbox.class;
  }

  @Override
  public TestOutbox resolveParameter(ParameterContext parameter, ExtensionContext context) {
    return TestOutbox.watch(SpringExtension.getApplicationContext(context).getBean(SpringOutbox.class));
  }
}
