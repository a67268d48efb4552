; hello
; the name
((build dev
        ((from ocaml/opam) ; trailing
         (user (uid 1000) (gid 1000))
         #| block
 comment |#
         (run (shell  "echo 'x' > main.ml;\
                     \n     foo\
                     \n   bar\
                     \n\
                     \n\tbaz\
                     \n"))
         ; last in dev
        )) ; after dev
 (from alpine:3.18)
 ;in copy
 (copy (from (build dev)) (src a b) (dst /usr/local/bin/) (exclude .git))
 (copy (from (build dev))
       (src /home/opam/a/long/path /another/rather/long/path)
       (dst /usr/local/bin/hello/))
 (run (cache (a (target /data)) (b (target /c) (buildkit_options ((sharing private)))))
      (network host)
      (secrets (p (target /s)))
      (shell hello))
 (env X "a$b é")
 ;end
)
; after
