"""The database clusters, and a single PostgreSQL for the brokers' runs."""

import contextlib
import json
import os
import socket
import threading
from abc import abstractmethod
from typing import Any

import psycopg
import pymysql

from nodes import DATA, NOBODY, Cluster, Node, answers, heal_network, hosts, run, start_client, wait


class Database(Cluster):
    key_column = "key"
    read = "poll"

    @abstractmethod
    def connect(self) -> Any:
        """Returns the application's connection to the node that takes the writes."""

    def query(self, statement: str) -> list[Any]:
        with self.connect() as connection:
            cursor = connection.cursor()
            cursor.execute(statement)
            rows = list(cursor.fetchall()) if cursor.description else []
            connection.commit()
            return rows

    def serves(self) -> bool:
        self.query("UPDATE pulse SET n = n + 1")
        return True

    def switch_over(self) -> bool:
        """Hands the primary's role to another node, if the cluster has such a role."""
        return False


class Postgres(Database):
    def __init__(self) -> None:
        node = Node("postgres")
        self.nodes, self.url = [node], f"postgres://postgres@{node.ip}/postgres?sslmode=disable"
        run("initdb", "-N", "-Atrust", "-EUTF8", "-Upostgres", node.home / "data", user=NOBODY)
        node.start("postgres", "-D", "data", "-h", node.ip, "-k", str(node.home))

    def connect(self) -> Any:
        url = f"postgres://postgres@{hosts(self.healthy(), 5432)}/postgres?target_session_attrs=read-write"
        return psycopg.connect(
            url, connect_timeout=2, tcp_user_timeout=3000, keepalives_idle=2, keepalives_interval=1
        )

    def victim(self) -> Node:
        return self.nodes[0]

    def whole(self) -> bool:
        return bool(self.query("SELECT 1"))


class Patroni(Postgres):
    """Three nodes in strict synchronous mode. The relays tail the log."""

    read = "tail"

    def __init__(self) -> None:
        etcd = Node("etcd")
        address = f"http://{etcd.ip}:2379"
        etcd.start("etcd", "--listen-client-urls", address, "--advertise-client-urls", address)
        wait("etcd", lambda: answers(etcd.ip, 2379, "/health"))
        self.nodes = [Node("patroni") for _ in range(3)]
        self.url = f"postgres://postgres@{hosts(self.nodes, 5432)}/postgres?sslmode=disable"
        self.url += "&target_session_attrs=read-write"
        for node in self.nodes:
            node.start("patroni", node.file("patroni.yml", json.dumps(self._settings(node, etcd))))
            wait("a primary", self.victim)

    @staticmethod
    def _settings(node: Node, etcd: Node) -> dict[str, object]:
        shared = {
            "ttl": 20,
            "loop_wait": 2,
            "retry_timeout": 8,
            "synchronous_mode": True,
            "synchronous_mode_strict": True,
            "postgresql": {"use_pg_rewind": True, "parameters": {"wal_level": "logical"}},
        }
        return {
            "scope": "soak",
            "name": node.name,
            "etcd3": {"host": f"{etcd.ip}:2379"},
            "watchdog": {"mode": "off"},
            "restapi": {"listen": f"{node.ip}:8008", "connect_address": f"{node.ip}:8008"},
            "bootstrap": {"initdb": ["no-sync", "data-checksums", {"encoding": "UTF8"}], "dcs": shared},
            "postgresql": {
                "listen": f"{node.ip}:5432",
                "connect_address": f"{node.ip}:5432",
                "data_dir": str(node.home / "data"),
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "parameters": {"unix_socket_directories": str(node.home)},
                "pg_hba": [f"host {what} all 127.0.0.0/8 trust" for what in ("all", "replication")],
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "standby"},
                },
            },
        }

    def _having(self, role: str) -> Node:
        return next(node for node in self.healthy() if answers(node.ip, 8008, role))

    def victim(self) -> Node:
        return self._having("/primary")

    def whole(self) -> bool:
        rows = self.query("SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'")
        return sum(name.startswith("patroni") for (name,) in rows) == 2 and bool(self._having("/sync"))

    def switch_over(self) -> bool:
        old, new = self.victim(), self._having("/sync")
        answers(old.ip, 8008, "/switchover", {"leader": old.name, "candidate": new.name})
        return wait("the switchover", lambda: self.victim() is new)


class MySQL(Database):
    """Three nodes behind HAProxy."""

    key_column = "`key`"
    url = "mysql://app:app@127.0.0.1:3307/app"

    @staticmethod
    def storage(node: Node) -> list[str]:
        return ["--no-defaults", f"--datadir={node.home}/data", f"--tmpdir={node.home}"]

    def options(self, node: Node) -> list[str]:
        return [
            *self.storage(node),
            f"--socket={node.home}/socket",
            f"--bind-address={node.ip}",
            f"--server-id={node.number}",
            "--skip-name-resolve",
            "--innodb-buffer-pool-size=32M",
        ]

    @staticmethod
    def admin(node: Node, *statements: str) -> list[Any]:
        with pymysql.connect(unix_socket=f"{node.home}/socket", user="root", autocommit=True) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())

    def create_login(self, node: Node) -> None:
        self.admin(
            node, "CREATE DATABASE app", "CREATE USER app IDENTIFIED BY 'app'", "GRANT ALL ON *.* TO app"
        )

    def balance(self, *lines: str) -> None:
        common = ["global", "maxconn 500", "listen mysql", "bind 127.0.0.1:3307", "balance roundrobin"]
        timeouts = ["timeout connect 2s", "timeout client 1h", "timeout server 1h"]
        (DATA / "haproxy.cfg").write_text("\n".join([*common, *timeouts, *lines, ""]))
        start_client("haproxy", "haproxy", "-db", "-f", "haproxy.cfg")

    @abstractmethod
    def writer(self) -> Node: ...

    def connect(self) -> Any:
        return pymysql.connect(
            host=self.writer().ip,
            user="app",
            password="app",
            database="app",
            connect_timeout=2,
            read_timeout=5,
        )


class Galera(MySQL):
    """The application writes on one node. The balancer takes all in turn, and checks only their ports."""

    def __init__(self) -> None:
        self.nodes = [Node("galera") for _ in range(3)]
        first = self.nodes[0]
        run(
            "mariadb-install-db",
            *self.storage(first),
            "--auth-root-authentication-method=normal",
            "--skip-test-db",
            user=NOBODY,
        )
        self._join(first, "--wsrep-new-cluster")
        self.create_login(first)
        first.stop()
        for node in self.nodes[1:]:  # copies save the full state transfers
            run("cp", "-a", first.home / "data", node.home)
        self._join(first, "--wsrep-new-cluster")
        for node in self.nodes[1:]:
            self._join(node)
        self.balance(*(f"server {node.name} {node.ip}:3306 check inter 1s" for node in self.nodes))

    def _command(self, node: Node) -> list[str]:
        return [
            "mariadbd",
            *self.options(node),
            "--binlog-format=ROW",
            "--innodb-autoinc-lock-mode=2",
            "--wsrep-on=ON",
            "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
            f"--wsrep-node-address={node.ip}",
            f"--wsrep-node-name={node.name}",
            f"--wsrep-cluster-address=gcomm://{hosts(self.nodes, 4567)}",
            f"--wsrep-provider-options=gmcast.listen_addr=tcp://{node.ip}:4567",
        ]

    def _join(self, node: Node, *options: str) -> None:
        node.start(*self._command(node), *options)
        wait(node.name, lambda: self._synced(node))

    def _synced(self, node: Node) -> bool:
        return "Synced" in self.admin(node, "SHOW STATUS LIKE 'wsrep_local_state_comment'")[0]

    def writer(self) -> Node:
        return self.healthy()[0]

    def victim(self) -> Node:
        return max(self.nodes, key=lambda node: node.clients(3306))

    def whole(self) -> bool:
        return all(self._synced(node) for node in self.nodes)

    def restore(self, node: Node) -> None:
        heal_network()
        if node.process and node.process.poll() is not None:
            log = node.home / "recovery.log"
            run(*self._command(node), "--wsrep-recover", f"--log-error={log}", user=NOBODY)
            position = log.read_text().rpartition("Recovered position:")[2].split()[0]
            self._join(node, f"--wsrep-start-position={position}")


class GroupReplication(MySQL):
    """A single primary. The balancer leads to the node that most members name, as a router does."""

    def __init__(self) -> None:
        self.nodes = [Node("mysql") for _ in range(3)]
        first, mysqld = self.nodes[0], os.environ["SOAK_MYSQLD"]
        run(mysqld, *self.storage(first), "--initialize-insecure", user=NOBODY)
        (first.home / "data/auto.cnf").unlink()
        for node in self.nodes[1:]:
            run("cp", "-a", first.home / "data", node.home)
        for node in self.nodes:
            node.start(mysqld, *self.options(node), *self._group_options(node))
        wait(first.name, lambda: self.admin(first, "SELECT 1"))
        self.create_login(first)
        self.admin(first, "SET GLOBAL group_replication_bootstrap_group = ON")
        self._join(first)
        self.admin(first, "SET GLOBAL group_replication_bootstrap_group = OFF")
        for node in self.nodes[1:]:
            self._join(node)
        for node in self.nodes:
            threading.Thread(target=self._answer_checks, args=(node,), daemon=True).start()
        self.balance(
            "option tcp-check",
            "tcp-check expect string primary",
            "timeout check 5s",
            *(f"server {n.name} {n.ip}:3306 check port 9200 inter 1s" for n in self.nodes),
        )

    def _group_options(self, node: Node) -> list[str]:
        group = [
            "group-name=00000000-0000-4000-8000-000000000001",
            "start-on-boot=OFF",
            "recovery-get-public-key=ON",
            "ip-allowlist=127.0.0.0/8",
            f"local-address={node.ip}:{33000 + node.number}",
            "group-seeds=" + ",".join(f"{n.ip}:{33000 + n.number}" for n in self.nodes),
        ]
        return [
            "--loose-mysqlx=OFF",
            "--gtid-mode=ON",
            "--enforce-gtid-consistency=ON",
            f"--report-host={node.ip}",
            "--plugin-load-add=group_replication.so",
            *(f"--group-replication-{option}" for option in group),
        ]

    def _join(self, node: Node) -> None:
        start = "START GROUP_REPLICATION USER = 'app', PASSWORD = 'app'"
        wait(node.name, lambda: self.admin(node, start, "SELECT 1"))
        wait(f"{node.name} to be online", lambda: node.ip in self._roles(node))

    def _roles(self, node: Node) -> dict[str, str]:
        members = "performance_schema.replication_group_members WHERE member_state = 'ONLINE'"
        return dict(self.admin(node, f"SELECT member_host, member_role FROM {members}"))

    def _leads(self, node: Node) -> bool:
        roles = self._roles(node)
        return len(roles) >= 2 and roles.get(node.ip) == "PRIMARY"

    def _answer_checks(self, node: Node) -> None:
        listener = socket.create_server((node.ip, 9200))
        while True:
            with contextlib.suppress(OSError, pymysql.Error), listener.accept()[0] as check:
                check.sendall(b"primary" if self._leads(node) else b"no")

    def writer(self) -> Node:
        return next(node for node in self.healthy() if self._leads(node))

    def victim(self) -> Node:
        return self.writer()

    def whole(self) -> bool:
        return all(len(self._roles(node)) == 3 for node in self.nodes)

    def restore(self, node: Node) -> None:
        node.kill()  # an expelled member may wait minutes before it tries to join
        super().restore(node)
        self._join(node)

    def switch_over(self) -> bool:
        new = next(node for node in self.nodes if not self._leads(node))
        uuid = self.admin(new, "SELECT @@server_uuid")[0][0]
        return bool(self.admin(new, f"SELECT group_replication_set_as_primary('{uuid}')"))
