# Versions of what "make deps" installs. Sourced by the other scripts.
NODE=26.10.0                     # conda-forge: nodejs
GOLANGCI=2.16.0                  # built from its module, because it must be built with our Go
ACTIONLINT=1.7.12                # conda-forge
POSTGRES="18.6 15.18"            # conda-forge: postgresql; 15 is for PostGIS, and Debian's comes first
POSTGRES_UPGRADE=17.10           # the manual's pg_upgrade starts here; Debian's can be newer than our 18
POSTGRES_SOAK="14.23 17.10"      # for "make soak" alone
MYSQL=9.6.0                      # conda-forge: mysql-server
MYSQL_SOAK="8.0.19 8.4.2"        # for "make soak" alone
MYSQL_REFUSED=5.7.20             # conda-forge: mysql; "make soak" checks that it is refused
MONGODB=8.0.23                   # conda-forge: mongodb
MONGODB_SOAK=7.0.34              # for "make soak" alone
RABBITMQ=4.2.5                   # conda-forge: rabbitmq-server
VALKEY=9.1.0                     # conda-forge: valkey-server, for the Redis tests
PROMETHEUS=2.34.0                # conda-forge: prometheus
HELM=4.2.0                       # conda-forge: kubernetes-helm
GORELEASER=2.11.2                # conda-forge
SYFT=1.44.0                      # conda-forge; it writes the SBOMs
CRANE=0.21.6                     # conda-forge; it pushes the image, and is the rehearsal's OCI registry
POMCHECKER=1.14.0                # org.kordamp.maven; it checks the POMs for Maven Central
KAFKA=4.4.0                      # org.apache.kafka:kafka_2.13, run in KRaft mode
ARTEMIS=2.58.0                   # org.apache.artemis, for the AMQP 1.0 tests
MOTO=5.2.7                       # emulates SNS, SQS, Kinesis and EventBridge
CLOUDEVENTS=2.2.0                # the official SDK for Python, which reads the brokers' messages
APICURIO=2.3.1.Final             # io.apicurio:apicurio-registry-app, a schema registry with Confluent's API
CONFLUENT_KAFKA=2.16.2           # Confluent's client for Python, which reads and writes Avro records
PSYCOPG=3.3.11                   # drivers of examples/writers; TypeScript's are in its package.json, Rust's in its Cargo.lock
PGJDBC=42.7.15
POWERSHELL=7.6.6                 # conda-forge; for "make test-platforms" alone
WINE_RUNTIMES="python=3.15 nodejs=26 openjdk=25" # likewise: conda-forge's builds for Windows
VERSIONS_PLUGIN=2.26.1           # for "make test-newest": org.codehaus.mojo:versions-maven-plugin
DEBEZIUM=3.8.0.Final             # for "make compare" alone, which installs it
JNATS=2.26.4                     # likewise: io.nats:jnats, for Debezium's embedded engine

# Servers and tools live in the user's cache, so that all clones share them. This is the
# folder that Go's os.UserCacheDir gives to internal/test/testenv.
case $(uname -s) in
Darwin) cache=$HOME/Library/Caches/postrider ;;
*) cache=${XDG_CACHE_HOME:-$HOME/.cache}/postrider ;;
esac
# Root has another folder, because its database servers run as a user who cannot enter root's home.
[ "$(id -u)" != 0 ] || cache=/var/cache/postrider
cache=${POSTRIDER_TEST_CACHE:-$cache}

# The scripts and the tests use the Node.js of "make deps", whichever version the machine has.
PATH=$cache/nodejs/path:$PATH
