package io.github.postrider.spring;

import java.util.ArrayList;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.core.env.Environment;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Makes every transaction manager bean report the transactions that it begins. */
final class TransactionTracker implements BeanPostProcessor, PriorityOrdered {
  private static final boolean KNOWN_HIBERNATE =
      Stream.of("org.hibernate.Session", "org.springframework.orm.jpa.JpaTransactionManager")
              .allMatch(name -> ClassUtils.isPresent(name, TransactionTracker.class.getClassLoader()))
          // PartialFlush uses Hibernate's SPI, which can change in any minor version.
          && org.hibernate.Version.getVersionString().matches("(6\\.6|7\\.[0-4])\\..*");

  private final boolean savepoint;
  private final boolean partialFlush;

  // A post-processor is created before PostriderProperties can be bound.
  TransactionTracker(Environment environment) {
    savepoint = environment.getProperty("postrider.savepoint", Boolean.class, true);
    partialFlush = KNOWN_HIBERNATE && environment.getProperty("postrider.partial-flush", Boolean.class, true);
  }

  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (bean instanceof PlatformTransactionManager manager
        && bean instanceof ConfigurableTransactionManager configurable) {
      var listeners = new ArrayList<>(configurable.getTransactionExecutionListeners());
      listeners.add(new Listener(manager, name, new RollbackProbe(manager, savepoint), partialFlush));
      configurable.setTransactionExecutionListeners(listeners);
    }
    return bean;
  }

  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  private record Listener(
      PlatformTransactionManager manager, String name, RollbackProbe probe, boolean partialFlush)
      implements TransactionExecutionListener {
    @Override
    public void beforeBegin(TransactionExecution execution) {
      if (execution.isNewTransaction()) {
        OpenTransaction.checkBegin(manager);
      }
    }

    @Override
    public void afterBegin(TransactionExecution execution, @Nullable Throwable failure) {
      if (failure == null
          && execution.isNewTransaction()
          && execution instanceof TransactionStatus status
          && TransactionSynchronizationManager.isSynchronizationActive()) {
        OpenTransaction.track(manager, name, status, probe, partialFlush);
      }
    }

    @Override
    public void beforeCommit(TransactionExecution execution) {
      if (execution instanceof DefaultTransactionStatus status) {
        OpenTransaction.checkCommit(status);
      }
    }
  }
}
