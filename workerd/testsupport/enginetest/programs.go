//go:build linux

package enginetest

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
)

// NeedUserNamespaces skips the test unless containers can have their own user ids here.
func NeedUserNamespaces(t *testing.T) {
	t.Helper()
	testenv.NeedRoot(t)
	if err := overlay.ProbeRemap(t.TempDir()); err != nil {
		testenv.Missing(t, "user namespaces for containers: "+err.Error())
	}
}

// HostPrograms returns image entries for the given programs and libraries of this machine, and for
// the libraries that they need. Each file has the same path in the image as on this machine.
func HostPrograms(t testing.TB, files ...string) (entries []fetchtest.Entry) {
	t.Helper()
	needed, err := exec.Command("ldd", files...).Output()
	if err != nil {
		t.Fatalf("ldd %q: %v", files, err)
	}
	all := slices.Concat(files, regexp.MustCompile(`/[^\s:]+`).FindAllString(string(needed), -1))
	slices.Sort(all)
	for _, file := range slices.Compact(all) {
		content, err := os.ReadFile(file)
		testenv.Must(t, err)
		mode := int64(0o755)
		if info, err := os.Stat(file); err == nil && info.Mode()&os.ModeSetuid != 0 {
			mode |= 0o4000
		}
		entries = append(entries, fetchtest.File(file[1:], string(content), mode))
	}
	return entries
}

// PushBusyboxWith adds files to the Busybox image, and pushes the result to a registry without TLS.
func PushBusyboxWith(t testing.TB, image string, files []fetchtest.Entry) {
	t.Helper()
	layers, err := fetchtest.Image(t, nil, files).Layers()
	testenv.Must(t, err)
	img, err := mutate.AppendLayers(Busybox(t), layers...)
	testenv.Must(t, err)
	ref, err := name.ParseReference(image, name.Insecure)
	if err == nil {
		err = remote.Write(ref, img)
	}
	testenv.Must(t, err)
}
