# Publish the distributions that CI has tested as a GitHub release.
# docs/contributing/maintenance.md lists the steps before this one.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml
    with:
      command: bash .ci/run release

  publish:
    needs: ci
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist/
      - name: Check the version and extract its changelog section
        run: |
          version=${GITHUB_REF_NAME#v}
          if [ ! -f "dist/kube32_sim-$version.tar.gz" ]; then
            echo "::error::The tag $GITHUB_REF_NAME does not match VERSION in kube32_sim/version.py."
            exit 1
          fi
          awk -v version="$version" '/^## / {found = $2 == version && !/unreleased/; next} found' CHANGELOG.md >notes.md
          if [ ! -s notes.md ]; then
            echo "::error::CHANGELOG.md has no dated section for $version."
            exit 1
          fi
      - name: Create the release, or a prerelease for a tag such as v1.0.0rc1
        run: |
          prerelease=false
          if [[ $GITHUB_REF_NAME =~ (a|b|rc|dev)[0-9] ]]; then prerelease=true; fi
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md --prerelease="$prerelease"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
