//go:build linux

package sandbox_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
)

func scriptService(name, script string, ports ...uint32) *pb.Service {
	return &pb.Service{Name: name, Image: "busybox", Ports: ports, Args: []string{"sh", "-c", script}}
}

// Services start in dependency order. Here the application is listed before its database, which
// listens only at the address of eth0.
func TestServicesStartInOrder(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		b.publishService("users", v1.Config{User: "postgres"}, groupFile)
		db := scriptService("db", "sleep 0.5; id -G >/tmp/groups; exec httpd -f -h /tmp -p "+privatenet.InterfaceAddress()+":80", 80)
		app := scriptService("app", "wget -qP /tmp http://db/groups && exec httpd -f -h /tmp -p 81", 81)
		db.Image, app.After = "users", []string{"db"}
		log := b.mustSucceed(b.executor, b.taskWith("wget -qO- http://db/groups http://app:81/groups", app, db))
		if !strings.HasSuffix(log, "[service db answers on port 80]\n[service app answers on port 81]\n998 101\n998 101\n") {
			t.Errorf("the log is\n%s", log)
		}
	})
}

func TestServiceIsNotReadyWhenAnotherAnswers(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		dying := scriptService("a", "until nc b 80 </dev/null; do sleep 0.05; done; sleep 0.5; exit 4", 80)
		var out bytes.Buffer
		o, err := b.executor.Run(t.Context(), b.taskWith("true", dying, scriptService("b", "echo mine; exec httpd -f -p 80")), &out)
		if log := out.String(); err != nil || o.Message != "service a exited with code 4" ||
			strings.Contains(log, "answers") || !strings.Contains(log, "b | mine\n") {
			t.Errorf("%v, %v\n%s", o, err, log)
		}
	})
}

func TestServiceOutputFollowsAFailure(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		for script, isShown := range map[string]bool{"true": false, "printf oops; false": true, "echo hanging; sleep 600": true} {
			ctx, stop := context.WithCancelCause(t.Context())
			log := &watchedLog{want: "hanging\n", then: func() { stop(&executor.TimeLimitError{Limit: time.Second}) }}
			o, err := b.executor.Run(ctx, b.taskWith(script, scriptService("db", "echo the cause; exec httpd -f -p 80", 80)), log)
			stop(nil)
			if err != nil ||
				strings.HasSuffix(log.text.String(),
					"\n[service db ran until the job ended; its last output follows]\ndb | the cause\n") != isShown {
				t.Errorf("%s: %v, %v\n%s", script, o, err, &log.text)
			}
		}
	})
}

func TestRunningServiceThatDoesNotAnswerGetsAWarning(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		*sandbox.SetupServerWait = 0
		for want, services := range map[string][]*pb.Service{
			"runs, but has stopped answering on port 80": {scriptService("db", "nc -l -p 80 </dev/null; exec sleep 600", 80),
				{Name: "late", Image: "busybox", Ports: []uint32{81}, After: []string{"db"},
					Args: []string{"sh", "-c", "while nc db 80 </dev/null; do sleep 0.05; done; exec httpd -f -p 81"}}},
			"runs, but another service answers on its port 81": {
				scriptService("web", "httpd -p 81; exec httpd -f -p 80", 80), scriptService("db", "exec sleep 600", 81)},
			"has ports only at 127.0.0.1": {
				scriptService("db", "httpd -p "+privatenet.InterfaceAddress()+":80; exec httpd -f -p 127.0.0.1:81", 80, 81)},
		} {
			log := b.mustSucceed(b.executor, b.taskWith("true", services...))
			if _, after, ok := strings.Cut(log, "[warning: service db "+want); !ok || strings.Contains(after, "service db answers") {
				t.Errorf("want %q in the log\n%s", want, log)
			}
		}
	})
}
