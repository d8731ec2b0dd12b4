#!/usr/bin/env bash
# Tags this commit as a version of each Go module that programs can import: `go get` looks for tags with their folder.
#   packaging/tag-go-modules.sh v0.3.0
set -euo pipefail
cd "$(dirname "$0")/.."

git ls-files 'clients/go/*go.mod' ':!clients/go/controller/e2e' ':!clients/go/internal' | while read -r file; do
    git tag "$(dirname "$file")/$1"
done
