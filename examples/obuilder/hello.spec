; Creates a file in one image and copies it into another.
((build dev
        ((from busybox)
         (shell /bin/sh -c)
         (workdir /src)
         (copy (src greeting) (dst ./)) ; from the build context
         (run (cache (notes (target /var/cache/notes)))
              (shell  "date >> /var/cache/notes/builds &&\
                     \nsed 's/NAME/world/' greeting > hello.txt"))))
 (from busybox)
 (shell /bin/sh -c)
 (copy (from (build dev)) (src /src/hello.txt) (dst /usr/share/hello.txt))
 (run (shell "cat /usr/share/hello.txt"))
)
