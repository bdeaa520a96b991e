# shellcheck shell=bash
# Starts the databases, the node and a shop's programs, and restarts any program that ends.
# In production, your own deployment does this.
#
# A shop's `start` defines `program NAME`, and calls `run_shop`. `program tables` fills the
# databases. For `app`, `payments` and `job`, it must `exec` the program of that name.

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

# create_tables DIRECTORY: runs its file of SQL for each database.
create_tables() {
    sql "$SHOP_STOCK" < "$1/stock.sql"
    sql "$SHOP_ORDERS" < "$1/orders.sql"
    sql "$SHOP_PAYMENTS" < "$1/payments.sql"
}

# claim_port VARIABLE: neither clients nor Handfast's demos get a port of this range, and the
# directory keeps other shops away, so the port stays free while its program restarts.
claim_port() {
    local port
    for _ in {1..100}; do
        port=$((30000 + RANDOM % 2700))
        if ! (: <> "/dev/tcp/127.0.0.1/$port") && mkdir "/tmp/shop-port-$port"; then
            at_end rmdir "/tmp/shop-port-$port"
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
    local serve="-h 127.0.0.1 -p $postgres_port -k '' -c max_prepared_transactions=100"
    in_directory "$directory" "${control[@]}" init -o "$create"
    at_end in_directory "$directory" "${control[@]}" stop --mode=immediate
    in_directory "$directory" "${control[@]}" start --log=log -o "$serve"
    SHOP_POSTGRES=postgres://postgres@127.0.0.1:$postgres_port/postgres
}

in_directory() (cd "$1" && exec "${@:2}" >&2)

# create_database ROLE VARIABLE: exports its address.
create_database() {
    [[ $SHOP_POSTGRES =~ ^postgres(ql)?://([^/?]*@)?([^/?]*)[^?]*(.*)$ ]] ||
        fail "SHOP_POSTGRES is no address: write postgres://USER@HOST:PORT/DATABASE"
    local name=shop_$1_$$_$RANDOM host=${BASH_REMATCH[3]}
    local address=postgres://${BASH_REMATCH[2]}$host/$name${BASH_REMATCH[4]}
    sql "$SHOP_POSTGRES" <<< "CREATE DATABASE $name"
    at_end drop_database "$name" "$address"
    export "$2=$address"
    echo "database $1: $name at $host"
}

drop_database() {
    sql "$2" <<< "SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts
        WHERE database = current_database() \gexec"
    sql "$SHOP_POSTGRES" <<< "DROP DATABASE $1 WITH (FORCE)"
}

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
    at_end wait $!
    at_end kill $!
}

# responds PORT PATH
responds() (
    exec 3<> "/dev/tcp/127.0.0.1/$1" &&
        printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$2" >&3 &&
        read -r -t 10 _ status _ <&3 && [ "$status" -lt 500 ]
)

# wait_for NAME PORT PATH
wait_for() {
    local end=$((SECONDS + 90))
    until responds "$2" "$3" 2> /dev/null; do
        [ $SECONDS -lt $end ] || fail "$1 did not start"
        sleep 0.2
    done
}

# serve_node BINARY PORT DIRECTORY
serve_node() {
    HANDFAST_RESOURCES_STOCK_URL=$SHOP_STOCK HANDFAST_RESOURCES_ORDERS_URL=$SHOP_ORDERS \
        exec "$1" serve --listen "127.0.0.1:$2" --data-dir "$3" \
        --resource "shop=service+http://127.0.0.1:$SHOP_APP_PORT" \
        --resource "payments=service+http://127.0.0.1:$SHOP_PAYMENTS_PORT" \
        --set resources.shop.signing_secret_env=SHOP_SECRET \
        --set resources.payments.signing_secret_env=SHOP_SECRET
}

run_shop() {
    local binary directory node_port
    binary=$(command -v "${HANDFAST_BINARY:-handfast}") ||
        fail "no \`handfast\`: install Handfast, or set HANDFAST_BINARY"
    unset "${!HANDFAST_@}"
    # Debian keeps PostgreSQL's programs off the PATH.
    for directory in /usr/lib/postgresql/*/bin; do PATH+=:$directory; done
    hash psql 2> /dev/null || fail "no \`psql\`: install PostgreSQL"
    trap clean_up EXIT
    trap exit INT TERM HUP

    [ -n "${SHOP_POSTGRES:-}" ] || start_postgres
    create_database stock SHOP_STOCK
    create_database orders SHOP_ORDERS
    create_database payments SHOP_PAYMENTS

    directory=$(mktemp -d)
    at_end rm -rf "$directory"
    claim_port node_port
    claim_port SHOP_PAYMENTS_PORT
    SHOP_APP_PORT=${SHOP_PORT:-8000}
    [ "$SHOP_APP_PORT" != 0 ] || claim_port SHOP_APP_PORT
    SHOP_SECRET=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    export SHOP_APP_PORT SHOP_PAYMENTS_PORT SHOP_SECRET SHOP_NODE=http://127.0.0.1:$node_port
    export SHOP_VERSIONS_FILE=$directory/versions SHOP_JOB_SECONDS=${SHOP_JOB_SECONDS:-10}
    printf 1 > "$SHOP_VERSIONS_FILE"
    echo "versions: $SHOP_VERSIONS_FILE"
    (program tables) >&2

    keep_running payments program payments
    keep_running node serve_node "$binary" "$node_port" "$directory/node"
    keep_running app program app
    wait_for "the payment service" "$SHOP_PAYMENTS_PORT" /
    wait_for "the node" "$node_port" /readyz
    wait_for "the shop" "$SHOP_APP_PORT" /
    keep_running job program job
    echo "node: $SHOP_NODE"
    echo "shop: http://127.0.0.1:$SHOP_APP_PORT"
    wait
}
