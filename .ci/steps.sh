# Shared by .ci/run and .ci/nightly. Steps run one after the other, so that nothing compiles beside a test. A failure does
# not stop the later steps, so that one run shows every problem.

export CI=true
results=()
status=0

step() {
  local started=$SECONDS result=passed
  printf '\n==> %s\n' "$*"
  if ! "$@" </dev/null; then
    result=FAILED
    status=1
  fi
  results+=("$(printf '%s %5d s  %s' "$result" $((SECONDS - started)) "$*")")
}

report() {
  printf '\n'
  printf '%s\n' "${results[@]}"
  printf '%d s in total\n' "$SECONDS"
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
