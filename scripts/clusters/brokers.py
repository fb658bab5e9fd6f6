"""The broker clusters. Each has a replicated queue, stream or topic named "orders"."""

import contextlib
import json
import os
import socket
import threading
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import pika

from nodes import NOBODY, Cluster, Node, answers, hosts, run, start_client, wait

# PULSE is the body of the messages that show a cluster's own recovery.
PULSE = "pulse"


class Broker(Cluster):
    source: str  # the URL for "consume"


class Nats(Broker):
    def __init__(self, size: int = 3) -> None:
        self.nodes = [Node("nats") for _ in range(size)]
        self.url = f"nats://{hosts(self.nodes, 4222)}"
        self.source = f"{self.url}?stream=orders"
        routes = ",".join(f"nats://{node.ip}:6222" for node in self.nodes)
        for node in self.nodes:
            command = ["nats-server", "-a", node.ip, "-m", "8222", "-n", node.name, "-js", "-sd", "."]
            if size > 1:
                command += [
                    "--cluster_name",
                    "soak",
                    "--cluster",
                    f"nats://{node.ip}:6222",
                    "--routes",
                    routes,
                ]
            node.start(*command)
        stream = json.dumps({"name": "orders", "subjects": ["orders"], "num_replicas": size})
        wait("the stream", lambda: "error" not in self._request("$JS.API.STREAM.CREATE.orders", stream))

    def _request(self, subject: str, body: str = "") -> Any:
        with socket.create_connection((self.healthy()[0].ip, 4222), timeout=1) as connection:
            inbox = f"_INBOX.{connection.getsockname()[1]}"
            lines = ["CONNECT {}", f"SUB {inbox} 1", f"PUB {subject} {inbox} {len(body)}", body, ""]
            connection.sendall("\r\n".join(lines).encode())
            with connection.makefile() as replies:
                return json.loads(next(line for line in replies if line.startswith("{")))

    def victim(self) -> Node:
        return max(self.nodes, key=lambda node: node.clients(4222))

    def serves(self) -> bool:
        return "error" not in self._request("orders", PULSE)

    def whole(self) -> bool:
        replicas = self._request("$JS.API.STREAM.INFO.orders").get("cluster", {}).get("replicas", [])
        return all(r["current"] for r in replicas) and all(
            answers(n.ip, 8222, "/healthz") for n in self.nodes
        )


class RabbitMQ(Broker):
    def __init__(self) -> None:
        self.nodes = [Node("rabbit") for _ in range(3)]
        self.url = f"amqp://guest:guest@{hosts(self.nodes, 5672)}"
        self.source = f"{self.url}?queue=orders"
        start_client("epmd", "epmd")
        for node in self.nodes:
            node.file(".erlang.cookie", "soak")
            node.env |= {f"RABBITMQ_{name}": value for name, value in self._environment(node).items()}
            node.start("rabbitmq-server")
        wait("RabbitMQ", lambda: all(self._connect(node).close() is None for node in self.nodes), 300)
        arguments = {"x-queue-type": "quorum", "x-single-active-consumer": True, "x-delivery-limit": -1}
        with self._connect(self.nodes[0]) as connection:
            connection.channel().queue_declare("orders", durable=True, arguments=arguments)

    def _environment(self, node: Node) -> dict[str, str]:
        settings = [
            f"listeners.tcp.1 = {node.ip}:5672",
            "loopback_users = none",
            "net_ticktime = 15",  # a queue keeps the active consumer of a silent node for so long
            "cluster_partition_handling = pause_minority",
            "cluster_formation.peer_discovery_backend = classic_config",
            *(f"cluster_formation.classic_config.nodes.{n.number} = {n.name}@{n.ip}" for n in self.nodes),
        ]
        return {
            "NODENAME": f"{node.name}@{node.ip}",
            "USE_LONGNAME": "true",
            "DIST_PORT": str(25600 + node.number),
            "CONF_ENV_FILE": "/dev/null",
            "CONFIG_FILE": node.file("rabbitmq.conf", *settings),
            "ENABLED_PLUGINS_FILE": node.file("plugins", "[]."),
            "MNESIA_BASE": str(node.home / "data"),
            "LOG_BASE": str(node.home),
            "LOGS": "-",
            "SERVER_ADDITIONAL_ERL_ARGS": "+S 1:1",
        }

    @staticmethod
    def _connect(node: Node) -> Any:
        return pika.BlockingConnection(pika.ConnectionParameters(node.ip))

    def _confirms(self, node: Node) -> bool:
        # A request to the old leader can hang long after the election, and pika has no timeout for it.
        confirmed = threading.Event()

        def publish() -> None:
            with contextlib.suppress(Exception), self._connect(node) as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                channel.basic_publish("", "orders", PULSE, mandatory=True)
                confirmed.set()

        threading.Thread(target=publish, daemon=True).start()
        return confirmed.wait(2)

    def victim(self) -> Node:
        return max(self.nodes, key=lambda node: node.clients(5672))

    def serves(self) -> bool:
        return self._confirms(self.healthy()[0])

    def whole(self) -> bool:
        return all(self._confirms(node) for node in self.nodes)


class Valkey(Broker):
    """Three masters with two replicas each, so that a new master still has one. The URL names one node."""

    def __init__(self) -> None:
        self.nodes = [Node("valkey") for _ in range(9)]
        for node in self.nodes:
            settings = [f"{name} {node.ip}" for name in ("bind", "bind-source-addr", "cluster-announce-ip")]
            settings += ["protected-mode no", "cluster-enabled yes", "cluster-node-timeout 5000"]
            settings += ["appendonly yes", "appendfsync always", "repl-diskless-sync-delay 0"]
            node.start("valkey-server", node.file("valkey.conf", *settings))
        wait("Valkey", lambda: all(self._do(node, "PING") for node in self.nodes))
        members = hosts(self.nodes, 6379).split(",")
        run("valkey-cli", "--cluster", "create", *members, "--cluster-replicas", 2, "--cluster-yes")
        seed = wait("a master", self.victim).ip
        self.url, self.source = f"redis://{seed}?wait_replicas=1", f"redis://{seed}?stream=orders"

    @staticmethod
    def _do(node: Node, *commands: str) -> str:
        return run("valkey-cli", "-h", node.ip, stdin="\n".join(commands), timeout=5).strip()

    def victim(self) -> Node:
        return next(node for node in self.healthy() if self._do(node, "XLEN orders").isdigit())

    def _replicas(self) -> int:
        return int(self._do(self.victim(), f"XADD orders * data {PULSE}", "WAIT 2 200").split()[-1])

    def serves(self) -> bool:
        return self._replicas() >= 1

    def whole(self) -> bool:
        agreed = all("fail" not in self._do(node, "CLUSTER NODES") for node in self.nodes)
        return agreed and self._replicas() == 2


class Kafka(Broker):
    """Three nodes that are brokers and controllers, and a topic with three partitions."""

    def __init__(self) -> None:
        self.nodes = [Node("kafka") for _ in range(3)]
        self.url = f"kafka://{hosts(self.nodes, 9092)}"
        self.source = f"{self.url}?topic=orders"
        java = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
        java += ["-Djava.net.preferIPv4Stack=true", "-cp", os.environ["SOAK_KAFKA"] + "/*"]
        for node in self.nodes:
            settings = node.file("server.properties", *self._settings(node))
            run(
                *java,
                "kafka.tools.StorageTool",
                "format",
                "-t",
                "c29hay1jbHVzdGVycy0wMQ",
                "-c",
                settings,
                user=NOBODY,
            )
            node.start(*java, "kafka.Kafka", settings)
        admin = confluent_kafka.admin.AdminClient(self._client_settings())
        wait("Kafka", lambda: len(admin.list_topics(timeout=2).brokers) == 3)
        admin.create_topics([confluent_kafka.cimpl.NewTopic("orders", 3, 3)])["orders"].result()

    def _settings(self, node: Node) -> list[str]:
        return [
            "process.roles=broker,controller",
            f"node.id={node.number}",
            "controller.quorum.voters=" + ",".join(f"{n.number}@{n.ip}:9093" for n in self.nodes),
            "controller.listener.names=CONTROLLER",
            f"listeners=PLAINTEXT://{node.ip}:9092,CONTROLLER://{node.ip}:9093",
            f"log.dirs={node.home}/data",
            "min.insync.replicas=2",
            "offsets.topic.num.partitions=3",
            "log.cleaner.dedupe.buffer.size=2097152",
            "initial.broker.registration.timeout.ms=300000",
        ]

    def _client_settings(self) -> dict[str, Any]:
        return {"bootstrap.servers": hosts(self.healthy(), 9092), "log_level": 0}

    def _partitions(self) -> Any:
        admin = confluent_kafka.admin.AdminClient(self._client_settings())
        return admin.list_topics(timeout=2).topics["orders"].partitions

    def victim(self) -> Node:
        leader = self._partitions()[0].leader
        return next(node for node in self.nodes if node.number == leader)

    def serves(self) -> bool:
        producer = confluent_kafka.Producer(self._client_settings() | {"message.timeout.ms": 1500})
        errors: list[object] = []
        for partition in range(3):
            producer.produce("orders", PULSE, partition=partition, on_delivery=lambda e, _: errors.append(e))
        producer.flush(2)
        return sum(error is None for error in errors) == 3

    def whole(self) -> bool:
        return all(len(partition.isrs) == 3 for partition in self._partitions().values())
