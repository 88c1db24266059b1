name: Publish
# A registry has no drafts, so the images and the chart wait among the files of the release until someone publishes it.
on:
  release:
    types: [published]
permissions: {}
jobs:
  # Only this job may write to the registry, and it runs none of the repository's code.
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --pattern '*-image-*' --pattern '*.tgz' --pattern SHA256SUMS
          sha256sum --check --ignore-missing SHA256SUMS
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load --input "rekindle-$version-image-$arch.tar.gz"
            docker tag "rekindle:$version" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      # The chart names the image, so it comes second.
      - run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "rekindle-${GITHUB_REF_NAME#v}.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY,,}/charts"
