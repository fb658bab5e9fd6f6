"""Runs one cluster through its faults. scripts/soak-clusters.sh provides the namespaces.

    writer -> outbox -> two relays -> broker -> consume -> its tables -> handler

A database cluster holds both the outbox and the tables of "consume". There is only one process
of "consume", so that no other can hide that it is stuck.
"""

import json
import os
import sys
import time
from collections.abc import Callable

from brokers import Broker, Kafka, Nats, RabbitMQ, Valkey
from checker import Checker
from databases import Database, Galera, GroupReplication, Patroni, Postgres
from nodes import DATA, LOGS, Cluster, Failure, Node, answers, prepare_network, run, start_client, wait

CLUSTERS: dict[str, Callable[[], Cluster]] = {
    "patroni": Patroni,
    "galera": Galera,
    "group-replication": GroupReplication,
    "rabbitmq": RabbitMQ,
    "valkey": Valkey,
    "nats": Nats,
    "kafka": Kafka,
}
FAULTS = {"killed": Node.kill, "silent": Node.silence, "cut off": Node.cut_off}
BOUND = 30  # seconds from the cluster's recovery until delivery has caught up
ADMIN_PORTS = {"relay1": 9101, "relay2": 9102, "consume": 9103}
POSTRIDER = os.environ["POSTRIDER_BINARY"]


class Soak:
    def __init__(self, name: str) -> None:
        self.name, self.passed = name, True
        self.cluster = CLUSTERS[name]()
        self.database = self.cluster if isinstance(self.cluster, Database) else Postgres()
        broker = self.cluster if isinstance(self.cluster, Broker) else Nats(1)
        wait("the servers", lambda: self.database.whole() and broker.whole())
        tail = ["--tail"] if self.database.read == "tail" else []
        wait(
            "the tables", lambda: run(POSTRIDER, "migrate", "up", "--database", self.database.url, *tail), 30
        )
        self.checker = Checker(self.database)
        outbox = {"url": self.database.url, "read": self.database.read}
        for relay in "relay1", "relay2":
            self.start(relay, ["relay"], databases=[outbox], brokers=[{"url": broker.url}])
        consumer = {"name": "soak", "from": {"url": broker.source}, "to": {"url": self.checker.url}}
        self.start(
            "consume", ["consume", "--migrate"], databases=[{"url": self.database.url}], consumers=[consumer]
        )
        self.settle()

    def start(self, name: str, command: list[str], **settings: object) -> None:
        settings["admin"] = {"listen": f"127.0.0.1:{ADMIN_PORTS[name]}"}
        (DATA / f"{name}.yaml").write_text(json.dumps(settings))
        start_client(name, POSTRIDER, *command, "--config", f"{name}.yaml")

    def report(self, passed: bool, text: str) -> None:
        self.passed = self.passed and passed
        print(f"{time.strftime('%X')} {'ok' if passed else 'FAIL':4} {self.name}: {text}")

    def settle(self) -> None:
        wait("the cluster to be whole", self.cluster.whole)
        wait(
            "readiness",
            lambda: all(answers("127.0.0.1", port, "/readyz") for port in ADMIN_PORTS.values()),
            90,
        )
        self.checker.catch_up()

    def logged(self, text: str) -> list[int]:
        return [(LOGS / f"{name}.log").read_text().count(text) for name in ADMIN_PORTS]

    def switch_over_and_back(self) -> None:
        """Without a failure, the nodes of a database must not pass for unrelated servers."""
        self.report(not any(self.logged("memory dropped")), "no change of server without a cause")
        for _ in range(2):
            if not self.database.switch_over():
                return
            self.settle()
            time.sleep(25)  # for so long, a relay withholds its count of a read-only server's events
        self.report(not any(self.logged("left on the old server")), "no alarm after two clean switchovers")

    def fail(self, fault: str) -> None:
        node = wait("the node to fail", self.cluster.victim)
        self.cluster.failed, began = node, time.monotonic()
        FAULTS[fault](node)
        wait("the cluster's own recovery", self.cluster.serves)
        recovery = time.monotonic() - began
        delay = self.checker.catch_up()
        self.report(
            delay <= BOUND,
            f"{node.name} {fault}: recovered in {recovery:.0f} s, delivered {delay:.0f} s later",
        )
        for command in "dead list", "migrate up", "pause --topic orders", "resume --topic orders":
            run(POSTRIDER, *command.split(), "--config", "relay1.yaml")
        wait("a healthy status", lambda: run(POSTRIDER, "status", "--config", "relay1.yaml"), 90)
        self.cluster.restore(node)
        self.cluster.failed = None
        self.settle()


def main(name: str) -> int:
    try:
        prepare_network()
        soak = Soak(name)
        if soak.cluster is soak.database:
            run(POSTRIDER, "doctor", "--database", soak.database.url)
            soak.switch_over_and_back()
        for fault in FAULTS:
            soak.fail(fault)
        soak.report(True, soak.checker.finish())
    except Failure as failure:
        print(f"{time.strftime('%X')} FAIL {name}: {failure}")
        return 1
    return 0 if soak.passed else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
