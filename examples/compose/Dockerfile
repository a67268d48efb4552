# A worker's image: weir and the tools for builds.
ARG WEIR_IMAGE=weir:dev
ARG BASE=buildpack-deps:stable-scm
FROM ${WEIR_IMAGE} AS weir

# The base image needs git. Add your compilers, or use an image that has them, such as golang.
FROM ${BASE}
COPY --from=weir /usr/local/bin/weir /usr/local/bin/weir
ENTRYPOINT ["/usr/local/bin/weir"]
HEALTHCHECK --interval=10s --timeout=15s --start-period=1m CMD ["/usr/local/bin/weir", "health", "--container"]
