# .github/workflows/image.yml: builds each platform in a pool of such machines, and merges the images.
# To build them at the same time, make each build a job whose output is its digest.
name: image
on:
  push:
    branches: [main]
    tags: ['v*']
permissions:
  contents: read
env:
  IMAGE: registry.example.org/team/app
jobs:
  image:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup-weir
      - uses: docker/login-action@v4 # writes ~/.docker/config.json
        with:
          registry: registry.example.org
          username: ${{ vars.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_TOKEN }}
      - id: meta
        uses: docker/metadata-action@v6
        with:
          images: ${{ env.IMAGE }}
      - id: amd64
        run: |
          exec weir run --cancel-on-disconnect --dockerfile Dockerfile --cache-hint "$IMAGE" --pool images --platform linux/amd64 \
            --image-label "$LABELS" --push "$IMAGE:build-$GITHUB_RUN_ID-amd64" --secret "docker-config:$HOME/.docker/config.json"
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          LABELS: ${{ steps.meta.outputs.labels }}
      - id: arm64
        run: |
          exec weir run --cancel-on-disconnect --dockerfile Dockerfile --cache-hint "$IMAGE" --pool images-arm64 --platform linux/arm64 \
            --image-label "$LABELS" --push "$IMAGE:build-$GITHUB_RUN_ID-arm64" --secret "docker-config:$HOME/.docker/config.json"
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          LABELS: ${{ steps.meta.outputs.labels }}
      - run: |
          for tag in $TAGS; do
            docker buildx imagetools create --tag "$tag" "$IMAGE@$AMD64" "$IMAGE@$ARM64"
          done
        env:
          TAGS: ${{ steps.meta.outputs.tags }}
          AMD64: ${{ steps.amd64.outputs.digest }}
          ARM64: ${{ steps.arm64.outputs.digest }}
