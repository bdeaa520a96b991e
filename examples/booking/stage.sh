# shellcheck shell=bash
# Starts the database, the card provider, the node and a booking's programs, and restarts the node
# or a program that ends. In production, your own deployment does this.
#
# A language's `start` works in its own folder, and defines `program NAME`, which must `exec` the
# program `app` or `worker`.

python_sdk=../../../sdks/python
clean_ups=()

# at_end COMMAND...: the commands run in reverse order.
at_end() { clean_ups+=("$(printf '%q ' "$@")"); }

clean_up() {
    trap '' INT TERM HUP
    for ((at = ${#clean_ups[@]} - 1; at >= 0; at--)); do eval "${clean_ups[at]}" || true; done
}

fail() { echo "$1" >&2 && exit 1; }

# sql ADDRESS: runs the statements of standard input.
sql() { psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --dbname "$1"; }

# claim_port VARIABLE: neither clients nor Handfast's demos get a port of this range, and the
# directory keeps other stages away, so the port stays free while its program restarts.
claim_port() {
    local port
    for _ in {1..100}; do
        port=$((30000 + RANDOM % 2700))
        if ! (: <> "/dev/tcp/127.0.0.1/$port") && mkdir "/tmp/booking-port-$port"; then
            at_end rmdir "/tmp/booking-port-$port"
            printf -v "$1" %s "$port"
            return
        fi 2> /dev/null
    done
    fail "no port is free, or /tmp is not writable"
}

start_postgres() {
    local directory postgres_port control=(pg_ctl --silent)
    directory=$(mktemp -d)
    at_end rm -rf "$directory"
    # PostgreSQL refuses to run as root.
    if [ $EUID = 0 ]; then
        chown 65534 "$directory"
        control=(setpriv --reuid=65534 --regid=65534 --clear-groups "${control[@]}")
    fi
    control+=(--pgdata "$directory/data")
    claim_port postgres_port
    local create="--username=postgres --auth=trust --no-sync --encoding=UTF8 --locale=C"
    local serve="-h 127.0.0.1 -p $postgres_port -k ''"
    in_directory "$directory" "${control[@]}" init -o "$create"
    at_end in_directory "$directory" "${control[@]}" stop --mode=immediate
    in_directory "$directory" "${control[@]}" start --log=log -o "$serve"
    BOOKING_POSTGRES=postgres://postgres@127.0.0.1:$postgres_port/postgres
}

in_directory() (cd "$1" && exec "${@:2}" >&2)

# create_database BINARY
create_database() {
    [[ $BOOKING_POSTGRES =~ ^postgres(ql)?://([^/?]*@)?([^/?]*)[^?]*(.*)$ ]] ||
        fail "BOOKING_POSTGRES is no address: write postgres://USER@HOST:PORT/DATABASE"
    local name=booking_$$_$RANDOM login=${BASH_REMATCH[2]} host=${BASH_REMATCH[3]}
    export BOOKING_DATABASE=postgres://$login$host/$name${BASH_REMATCH[4]}
    sql "$BOOKING_POSTGRES" <<< "CREATE DATABASE $name"
    at_end drop_database "$name"
    sql "$BOOKING_DATABASE" < ../tables.sql
    "$1" outbox schema --for postgres | sql "$BOOKING_DATABASE"
    # Without the password and the options.
    echo "database: postgres://${login:+${login%%[:@]*}@}$host/$name"
}

drop_database() { sql "$BOOKING_POSTGRES" <<< "DROP DATABASE $1 WITH (FORCE)"; }

# keep_running NAME COMMAND...
keep_running() {
    (
        trap 'kill -KILL $(jobs -p) 2> /dev/null || true; wait 2> /dev/null; exit' TERM HUP
        while true; do
            "${@:2}" >&2 &
            echo "process $1: $!"
            wait $! 2> /dev/null || true
            sleep 0.2
        done
    ) &
    echo "supervisor $1: $!"
    at_end wait $!
    at_end kill $!
}

# responds PORT PATH
responds() (
    exec 3<> "/dev/tcp/127.0.0.1/$1" &&
        printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$2" >&3 &&
        read -r -t 10 _ status _ <&3 && [ "$status" = 200 ]
)

# wait_for NAME PORT PATH
wait_for() {
    local end=$((SECONDS + 180))
    until responds "$2" "$3" 2> /dev/null; do
        [ $SECONDS -lt $end ] || fail "$1 did not start"
        sleep 0.2
    done
}

start_provider() {
    local provider_port
    claim_port provider_port
    python3 ../provider.py "$provider_port" &
    at_end kill $!
    BOOKING_PROVIDER=http://127.0.0.1:$provider_port
}

# serve_node BINARY PORT DIRECTORY: with the short lease, a killed worker's calls move on soon.
serve_node() {
    unset HANDFAST_SERVER
    HANDFAST_RESOURCES_DB_URL=$BOOKING_DATABASE \
        exec "$1" serve --listen "127.0.0.1:$2" --data-dir "$3" \
        --set resources.db.outbox=true \
        ${BOOKING_MAILER:+--resource "mailer=service+$BOOKING_MAILER"} \
        --resource workers=worker: --set resources.workers.lease_ms=3000
}

run_booking() {
    local binary directory node_port
    binary=$(command -v "${HANDFAST_BINARY:-handfast}") ||
        fail "no \`handfast\`: install Handfast, or set HANDFAST_BINARY"
    unset "${!HANDFAST_@}"
    # Debian keeps PostgreSQL's programs off the PATH.
    for directory in /usr/lib/postgresql/*/bin; do PATH+=:$directory; done
    hash psql 2> /dev/null || fail "no \`psql\`: install PostgreSQL"
    trap clean_up EXIT
    trap exit INT TERM HUP

    [ -n "${BOOKING_POSTGRES:-}" ] || start_postgres
    create_database "$binary"
    [ -n "${BOOKING_PROVIDER:-}" ] || start_provider
    directory=$(mktemp -d)
    at_end rm -rf "$directory"
    claim_port node_port
    BOOKING_PORT=${BOOKING_PORT:-8000}
    [ "$BOOKING_PORT" != 0 ] || claim_port BOOKING_PORT
    export BOOKING_PORT BOOKING_PROVIDER HANDFAST_SERVER=http://127.0.0.1:$node_port

    keep_running node serve_node "$binary" "$node_port" "$directory/node"
    wait_for "the node" "$node_port" /readyz
    keep_running worker program worker
    wait_for "the worker" "$node_port" /v1/sagas/booking
    keep_running app program app
    wait_for "the application" "$BOOKING_PORT" /free-seats
    echo "provider: $BOOKING_PROVIDER"
    echo "data: $directory/node"
    echo "node: $HANDFAST_SERVER"
    echo "application: http://127.0.0.1:$BOOKING_PORT"
    wait
}

install_test() { $python_sdk/check install >&2; }

# run_test [PYTEST ARGUMENTS]
run_test() {
    install_test
    local environment=$PWD/$python_sdk/.venv
    export BOOKING_START=$PWD/start
    export PYTHONPYCACHEPREFIX="${PYTHONPYCACHEPREFIX:-$environment/pycache}"
    [[ " $* " == *.py* ]] || set -- test_booking.py "$@"
    cd .. && exec "$environment/bin/pytest" -q -p no:cacheprovider --tb=short "$@"
}
