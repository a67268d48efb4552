package portrelay

import "os"

func usePoller(pipe *os.File) *os.File { return pipe }
