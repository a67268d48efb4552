# .github/workflows/image.yml: builds an image, and pushes it with the tags and labels of the commit.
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
      - id: build
        run: |
          exec weir run --cancel-on-disconnect --dockerfile Dockerfile --cache-hint "$IMAGE" --pool images \
            --image-label "$LABELS" --push "$TAGS" --secret "docker-config:$HOME/.docker/config.json"
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          LABELS: ${{ steps.meta.outputs.labels }}
          TAGS: ${{ steps.meta.outputs.tags }}
      - run: echo "Pushed $IMAGE@$DIGEST"
        env:
          DIGEST: ${{ steps.build.outputs.digest }}
