# .github/workflows/image.yml: pushes an image under a temporary tag, and gives it its real tags once its test passes.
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
            --image-label "$LABELS" --push "$IMAGE:build-$GITHUB_RUN_ID" --secret "docker-config:$HOME/.docker/config.json"
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          LABELS: ${{ steps.meta.outputs.labels }}
      # This ignores the image's entrypoint and user. To test a server, use --image TOOLS --service "app=$IMAGE@$DIGEST".
      - run: |
          exec weir run --cancel-on-disconnect --cache= --prepare= --image "$IMAGE@$DIGEST" \
            --secret "docker-config:$HOME/.docker/config.json" -- sh -e test.sh
        env:
          WEIR_CAPABILITY: ${{ secrets.WEIR_CAPABILITY }}
          DIGEST: ${{ steps.build.outputs.digest }}
      - run: |
          for tag in $TAGS; do
            docker buildx imagetools create --tag "$tag" --prefer-index=false "$IMAGE@$DIGEST"
          done
        env:
          TAGS: ${{ steps.meta.outputs.tags }}
          DIGEST: ${{ steps.build.outputs.digest }}
