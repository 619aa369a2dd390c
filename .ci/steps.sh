# Shared by .ci/run and .ci/nightly. A failure does not stop the later steps, so that one run shows every problem.

export CI=true

# The results go to a file, because a step in the background cannot set a variable.
results=$(mktemp) || exit

# Steps in the background ignore Ctrl-C.
trap 'kill 0' INT

step() {
  local started=$SECONDS result=passed
  printf '\n==> %s\n' "$*"
  "$@" </dev/null || result=FAILED
  printf '%s %5d s  %s\n' "$result" $((SECONDS - started)) "$*" >>"$results"
}

report() {
  printf '\n%s\n%d s in total\n' "$(cat "$results")" "$SECONDS"

  local status=0
  if [[ ! -s $results ]] || grep --quiet '^FAILED' "$results"; then status=1; fi
  rm "$results"
  exit "$status"
}

read_changes() {
  git -c safe.directory='*' diff
}
changes_at_start=$(read_changes)

# A build rewrites generated files such as src/binding/binding.d.ts, so a difference means that they were stale.
check_that_no_file_has_changed() {
  diff <(echo "$changes_at_start") <(echo "$(read_changes)")
}
