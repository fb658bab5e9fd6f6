package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Profile;
import org.springframework.context.event.EventListener;
import org.springframework.modulith.events.ApplicationModuleListener;
import org.springframework.modulith.events.core.EventPublicationRepository;
import org.springframework.modulith.events.core.PublicationTargetIdentifier;
import org.springframework.modulith.events.core.TargetEventPublication;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

/** Commits 20 orders and rolls one back. Each profile is a recipe of docs/guides/adopting.md. */
@SpringBootApplication
public class Shop {
  static final String LISTENER_ID = "shop.Shop$Listener.on(shop.Shop$OrderPlaced)";

  public record OrderPlaced(int order) {}

  @Component
  @Profile("listener")
  public static class Listener {
    @ApplicationModuleListener
    public void on(OrderPlaced event) {}
  }

  @Component
  @Profile("repository")
  record Outbox(EventPublicationRepository repository) {
    @EventListener
    void on(OrderPlaced event) {
      repository.create(TargetEventPublication.of(event, PublicationTargetIdentifier.of(LISTENER_ID)));
    }
  }

  public static void main(String[] args) {
    try (var context = SpringApplication.run(Shop.class, args)) {
      int first = context.getEnvironment().getRequiredProperty("first", Integer.class);
      var transaction = context.getBean(TransactionTemplate.class);
      for (int order = first; order < first + 20; order++) {
        var event = new OrderPlaced(order);
        transaction.executeWithoutResult(status -> context.publishEvent(event));
      }
      transaction.executeWithoutResult(status -> {
        context.publishEvent(new OrderPlaced(-1));
        status.setRollbackOnly();
      });
    }
  }
}
