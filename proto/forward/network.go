package forward

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
)

// newHello returns a message that is equal for processes that share their loopback interface.
func newHello() message {
	host, _ := os.Hostname()
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, _ := os.Readlink("/proc/self/ns/net")
	if len(boot) > 0 && namespace != "" { // on Linux, a container with the host's network has a name of its own
		host = string(boot) + namespace
	}
	sum := sha256.Sum256([]byte(host))
	return message{kind: kindHello, id: binary.BigEndian.Uint32(sum[:]), value: binary.BigEndian.Uint32(sum[4:])}
}
