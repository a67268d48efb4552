; Builds weir from source. GOPROXY comes from the worker's --pass-env.
((build dev
        ((from golang:1.27)
         (env CGO_ENABLED 0)
         (workdir /src)
         (copy (src .) (dst ./))
         (run (cache (go-mod (target /root/go/pkg/mod)) (go-build (target /root/.cache/go-build)))
              (network private)
              (shell "HOME=/root go build -trimpath -buildvcs=false -o /weir ./cli/weir"))))
 (from golang:1.27)
 (copy (from (build dev)) (src /weir) (dst /usr/local/bin/weir))
 (run (shell "weir --version"))
)
