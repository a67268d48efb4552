//go:build linux

package supervise

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

// A user may traverse a directory if its mode or its access control list allows that.
func TestReaches(t *testing.T) {
	dir := t.TempDir()
	for d := dir; d != "/"; d = filepath.Dir(d) {
		info, err := os.Stat(d)
		if err == nil && info.Mode()&0o001 == 0 { // Open up the temporary directories of this test.
			err = os.Chmod(d, info.Mode().Perm()|0o001)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	user := &User{Name: "build", UID: 54321, GID: 54321}
	if err := user.CheckAccess(dir); err != nil {
		t.Errorf("a directory for everybody: %v", err)
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := user.CheckAccess(dir); err == nil || !strings.Contains(err.Error(), `job user "build" may not pass `+dir) {
		t.Errorf("a private directory: %v", err)
	}
	// the format's version
	list := binary.LittleEndian.AppendUint32(nil, 2)
	// owner, user, group, mask, others
	for _, e := range [][3]uint32{
		{0x01, 7, ^uint32(0)},
		{0x02, 1, user.UID},
		{0x04, 0, ^uint32(0)},
		{0x10, 1, ^uint32(0)},
		{0x20, 0, ^uint32(0)},
	} {
		list = binary.LittleEndian.AppendUint16(list, uint16(e[0]))
		list = binary.LittleEndian.AppendUint16(list, uint16(e[1]))
		list = binary.LittleEndian.AppendUint32(list, e[2])
	}
	if err := unix.Setxattr(dir, "system.posix_acl_access", list, 0); err != nil {
		testenv.Missing(t, "a file system with access control lists: "+err.Error())
	}
	if err := user.CheckAccess(dir); err != nil {
		t.Errorf("with a list: %v", err)
	}
}
