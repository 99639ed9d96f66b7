# Runs before each upgrade and rollback, and removes the members whose pods it would delete.
# CURRENT comes from the ConfigMap, which still has the old number. It is unset before the first start.
test "${CURRENT:-0}" -gt "$WANTED" || exit 0

if test "$WANTED" -lt "$REPLICATION_FACTOR"; then
  echo "$WANTED servers cannot hold $REPLICATION_FACTOR replicas of each partition" >&2
  exit 1
fi

# The highest goes first, so that a failure leaves no gap. The search starts over after each removal,
# because a pod that was still starting may have joined meanwhile, and received some of the data.
ordinal=$CURRENT
while test "$ordinal" -gt "$WANTED"; do
  ordinal=$((ordinal - 1))
  members=$(kotoba members --json)
  case $members in
    *\""$RELEASE-$ordinal"\"*)
      kotoba members remove "$RELEASE-$ordinal" --wait-s 86400
      ordinal=$CURRENT
      ;;
  esac
done
