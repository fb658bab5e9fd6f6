import dramatiq
import psycopg
from delivery import DATABASE_URL, deliver
from dramatiq.brokers.stub import StubBroker
from jobs import forward, send


class BrieflyDown(StubBroker):
    """Fails once, in the way of Dramatiq's broker for RabbitMQ."""

    down = True

    def enqueue(self, message, *, delay=None):
        if self.down:
            self.down = False
            raise dramatiq.ConnectionClosed("planned") from None
        return super().enqueue(message, delay=delay)


broker = BrieflyDown()
dramatiq.set_broker(broker)
ran: list[str] = []


@dramatiq.actor
def record(name: str) -> None:
    ran.append(name)


with psycopg.connect(DATABASE_URL) as conn:
    with conn.transaction(force_rollback=True):
        send(conn, record, "rolled back")
    with conn.transaction():
        send(conn, record, "committed")
deliver(1, forward)
worker = dramatiq.Worker(broker, worker_timeout=10)
worker.start()
broker.join(record.queue_name)
worker.stop()
print(ran)
