package sendrule

import "io/fs"

// startUmask makes no file count as private, since the modes of Windows do not say who may read a file.
var startUmask fs.FileMode = 0o077
