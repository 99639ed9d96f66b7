# shellcheck shell=bash
# Sourced by the other scripts: installs what the gate needs, and defines their functions.

set -euo pipefail
cd "$(dirname "$0")/.."
trap wait EXIT # leave no background step running

# step COMMAND...: runs a command, and prints how long it took.
step() {
  local began=$SECONDS
  "$@"
  echo "== $*: $((SECONDS - began)) s, $SECONDS s in all"
}

# install PACKAGE...: installs Debian packages if it can. Tests name whatever is still missing.
install() {
  if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
  fi
}

if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then apt-get update -qq; fi
install make git
install chromium fish iproute2 prometheus systemd wrk zsh &
# shellcheck disable=SC2034 # the callers wait for it
packages=$!

# The openCypher TCK is not part of the project. TCK names its folder, or it lies near the clone.
for folder in ../opencypher-tck ../*/opencypher-tck; do
  if [ -z "${TCK:-}" ] && [ -d "$folder" ]; then export TCK=$folder; fi
done
