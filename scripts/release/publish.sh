#!/usr/bin/env bash
# `scripts/release/publish.sh <version> [flags of npm publish]` publishes the two tarballs of that version from the
# current folder. A prerelease gets the tag `next`. It skips what is already published, so it can be run again.
set -eu
version=${1:?name the version}
shift

ls "quorlock-$version.tgz" "quorlock-redlock-$version.tgz"
case "$version" in *-*) tag=next ;; *) tag=latest ;; esac

for name in quorlock quorlock-redlock; do
  if [ "$(npm view "$name@$version" version 2>/dev/null)" = "$version" ]; then
    echo "$name $version is already published."
  else
    npm publish "./$name-$version.tgz" --access public --tag "$tag" "$@"
  fi
done
