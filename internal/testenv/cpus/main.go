// Cpus prints how many CPUs Go would use. Unlike nproc, Go knows a container's CPU quota.
package main

import (
	"fmt"
	"runtime"
)

func main() { fmt.Println(runtime.GOMAXPROCS(0)) }
