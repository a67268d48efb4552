package tree

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// NewTempName returns a base name for a temporary file in a user's directory. The name contains
// this process's ID, so that a later process can tell whether the file is still needed.
func NewTempName() string { return fmt.Sprintf(".weir-%d-%s.tmp", os.Getpid(), rand.Text()[:12]) }

var tempName = lazyregexp.New(`^\.weir-(\d{1,9})-[A-Z2-7]{12}\.tmp$`)

// inspectTempName reports whether a name is from NewTempName, and whether its process has ended.
func inspectTempName(name string) (isTemp, isAbandoned bool) {
	if !strings.HasSuffix(name, ".tmp") {
		return false, false
	}
	match := tempName.FindStringSubmatch(path.Base(name))
	if match == nil {
		return false, false
	}
	pid, _ := strconv.Atoi(match[1])
	process, err := os.FindProcess(pid)
	if err != nil { // Only Windows fails here, if the process has ended.
		return true, true
	}
	defer func() { _ = process.Release() }() // it only closes a handle
	return true, errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}
