// Package testenv runs real servers for tests, each on free ports of the loopback
// with a data folder of its own: PostgreSQL, PgBouncer, MariaDB, MySQL, MongoDB, Kafka,
// Mosquitto, NATS, RabbitMQ, Artemis, Redis, moto for the brokers of AWS, a receiver of
// webhooks, and a TCP proxy ([Proxy]) that breaks connections on purpose. Tests own
// these processes, so they can kill, pause and restart them.
//
// # Shared and private servers
//
// [Postgres], [MariaDB], [MySQL], [MongoDB], [Kafka], [Moto], [NATS], [RabbitMQ] and [Redis] are
// shared by all tests of a run of the scripts, or of one test binary in a plain "go test" and after
// [OwnServers]. A test takes a database, or names of its own, from them and must not disturb the
// others. What begins with Start, and [PgBouncer], is private to one test.
//
// # Nothing stays behind
//
// All servers of a test binary live in one temporary folder. A watchdog, a
// small shell process that reads a pipe held by the test binary, sees the pipe
// close when the binary ends, however it ends (also by SIGKILL), stops every
// server and removes the folder. For the servers that a run shares, it waits for the end
// of that run. So no TestMain is needed, and no goroutine runs in the test binary for a
// server. POSTRIDER_TEST_TMPDIR selects the parent of the temporary folder.
//
// # Versions of brokers
//
// Tests run on the current versions that "make deps" puts into the cache: the nats-server
// that the command requires, RabbitMQ 4, and Valkey for the Redis tests. These variables
// select the system's package instead, by the first numbers of its version. For
// Debian 12 they are:
//
//	POSTRIDER_TEST_NATS_VERSION=2.9
//	POSTRIDER_TEST_RABBITMQ_VERSION=3
//	POSTRIDER_TEST_REDIS_VERSION=7.0
//
// If no variable is set and the current version is not installed, tests use the
// system's package, except with POSTRIDER_TEST_REQUIRE=all.
//
// # Missing servers
//
// A test whose server is not installed is skipped with what to install.
// POSTRIDER_TEST_REQUIRE=all turns each such skip into a failure; CI sets it,
// so that green means tested. POSTRIDER_TEST_<NAME> names a running server (a URL;
// of a superuser for PostgreSQL) that is used in place of the shared one.
// "make deps" installs everything.
//
// Servers run as the user who runs the tests, or as "postgres" where that is
// root, since PostgreSQL refuses to run as root.
package testenv

import "time"

// grace is how long a server may take to start or to stop. It is long because
// machines that run tests are loaded; nothing waits for it in a good case.
const grace = 60 * time.Second
