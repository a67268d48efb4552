package forward

import (
	"crypto/sha256"
	"encoding/binary"
	"os"

	"github.com/weirbuild/weir/internal/sys/bootid"
)

// newHello returns the hello message. It identifies this process's network, and is equal for
// processes that share a loopback interface.
func newHello() message {
	host, _ := os.Hostname()
	namespace, _ := os.Readlink("/proc/self/ns/net")
	if namespace != "" {
		// On Linux, identify the network namespace instead: a container on the host's network can
		// have a different host name.
		host = bootid.Read() + namespace
	}
	sum := sha256.Sum256([]byte(host))
	return message{kind: kindHello, id: binary.BigEndian.Uint32(sum[:]), value: binary.BigEndian.Uint32(sum[4:])}
}
