# Builds weir, or another program in this repository. GOPROXY and GOSUMDB come from the
# worker's --pass-env, if it sets them.
FROM golang:1.27 AS build
ARG PROGRAM=./cli/weir
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    --mount=type=secret,id=GOPROXY --mount=type=secret,id=GOSUMDB \
    export GOPROXY=$(cat /run/secrets/GOPROXY 2>/dev/null) GOSUMDB=$(cat /run/secrets/GOSUMDB 2>/dev/null) && \
    CGO_ENABLED=0 go build -trimpath -buildvcs=false -o /program $PROGRAM && go version -m /program | sed -n '2,3p'

FROM scratch
COPY --from=build /program /program
ENTRYPOINT ["/program"]
