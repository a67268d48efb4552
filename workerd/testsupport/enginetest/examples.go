//go:build linux

package enginetest

import (
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

// PushExampleImages pushes small stand-ins for the images that the manual uses to a registry
// without TLS. In the golang image, make runs build.sh. The postgres image only listens on port
// 5432.
func PushExampleImages(t testing.TB, host string) {
	t.Helper()
	PushBusyboxWith(t, host+"/golang:1.27", []fetchtest.Entry{fetchtest.File("bin/make", "#!/bin/sh\nexec sh build.sh\n", 0o755)})
	postgres, err := mutate.Config(Busybox(t), v1.Config{
		Env: []string{"PATH=/bin"}, Cmd: []string{"busybox", "httpd", "-f", "-p", "5432"}, ExposedPorts: map[string]struct{}{"5432/tcp": {}},
	})
	testenv.Must(t, err)
	ref, err := name.ParseReference(host+"/postgres:16", name.Insecure)
	if err == nil {
		err = remote.Write(ref, postgres)
	}
	testenv.Must(t, err)
}
