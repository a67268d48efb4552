# .weir.yaml: what a build needs, in CI and at your desk. docs/files.md describes the keys.
pool: linux
# image: golang:1.27 # without an image, the build uses the worker's own tools
# network: private   # without this, a build in an image has no network
cache: [~/.cache] # add what your tools keep elsewhere, such as ~/go/pkg/mod
# cache-key: app  # without a key, all projects of a client share the caches in the home
artifact: [reports] # comes back into the checkout, also from a failed build
