//go:build linux

package sandbox_test

import (
	"bytes"
	"context"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

const accounts = "root:x:0:0::/root:/bin/sh\npostgres:x:999:998::/var/lib/postgresql:/bin/sh\n"

// publishService pushes busybox with more files and a configuration, as an image of Docker Hub.
func (b *fixture) publishService(image string, config v1.Config, files ...fetchtest.Entry) {
	b.Helper()
	layers, err := fetchtest.Image(b.T, nil, append(files, fetchtest.File("etc/passwd", accounts, 0o644))).Layers()
	testenv.Must(b.T, err)
	img, err := mutate.AppendLayers(enginetest.Busybox(b.T), layers...)
	testenv.Must(b.T, err)
	img, err = mutate.Config(img, config)
	testenv.Must(b.T, err)
	ref, err := name.ParseReference(b.registry+"/library/"+image, name.Insecure)
	testenv.Must(b.T, err)
	testenv.Must(b.T, remote.Write(ref, img))
}

func exposing(ports ...string) map[string]struct{} {
	set := map[string]struct{}{}
	for _, p := range ports {
		set[p] = struct{}{}
	}
	return set
}

func (b *fixture) taskWith(script string, services ...*pb.Service) executor.Task {
	task := b.task(shell(script))
	task.Spec.Services = services
	return task
}

// reopenEngine replaces the fixture's engine with one in the same directory.
func (b *fixture) reopenEngine(c linux.Config) {
	b.Helper()
	testenv.Must(b.T, b.engine.Close())
	c.Dir, c.Mirrors = filepath.Join(b.dir, "engine"), []fetch.Mirror{{Registry: "docker.io", Host: b.registry, Plain: true}}
	engine, err := linux.Open(b.Context(), c)
	testenv.Must(b.T, err)
	*b.engine = *engine
	b.open()
}

// postgresEntry does what the entry point of the official image does: it begins as root, gives the data to
// the database's user and becomes that user.
const postgresEntry = `#!/bin/sh -e
if [ $(id -u) = 0 ]; then
	mkdir -p /var/run/postgresql; chown postgres "$PGDATA" /var/run/postgresql; chmod 700 "$PGDATA"
	exec su postgres -c "PATH=$PATH exec $0 $*"
fi
echo "$POSTGRES_PASSWORD" >/tmp/password
initdb --no-sync --auth=md5 --pwfile=/tmp/password
if [ -d /docker-entrypoint-initdb.d ]; then
	pg_ctl -w -o "-c listen_addresses=''" start
	for file in /docker-entrypoint-initdb.d/*.sql; do PGPASSWORD=$POSTGRES_PASSWORD psql -v ON_ERROR_STOP=1 -f $file; done
	pg_ctl -w stop
fi
exec "$@"
`

// publishDatabases makes the images postgres and redis from Debian's packages.
func (b *fixture) publishDatabases() {
	b.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testenv.Missing(b.T, "this test needs the package postgresql")
	}
	bin := filepath.Dir(found[0])
	lib, share := filepath.Join(bin, "../lib"), filepath.Join("/usr/share/postgresql", filepath.Base(filepath.Dir(bin)))
	files := enginetest.HostPrograms(b.T, bin+"/initdb", bin+"/postgres", bin+"/psql", bin+"/pg_ctl", lib+"/plpgsql.so", lib+"/dict_snowball.so")
	testenv.Must(b.T, filepath.WalkDir(share, func(file string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || strings.Contains(file, "/man/") {
			return err
		}
		text, err := os.ReadFile(file)
		files = append(files, fetchtest.File(file[1:], string(text), 0o644))
		return err
	}))
	b.publishService("postgres", v1.Config{Entrypoint: []string{"/entry"}, Cmd: []string{"postgres", "-h", "0.0.0.0"}, ExposedPorts: exposing("5432/tcp"),
		Env: []string{"PATH=/bin:" + bin, "PGDATA=/var/lib/postgresql/data"}, Volumes: exposing("/var/lib/postgresql/data")},
		append(files, fetchtest.File("entry", postgresEntry, 0o755), fetchtest.Dir("usr/share/zoneinfo", 0o755))...)
	b.publishService("redis", v1.Config{Cmd: []string{"redis-server"}, User: "postgres", ExposedPorts: exposing("6379/tcp")},
		enginetest.HostPrograms(b.T, testenv.Need(b.T, "redis-server", "redis-server"))...)
}

// Two jobs at once each have their own PostgreSQL and redis, on the same ports and with all protections.
func TestServicesOfTwoJobs(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		enginetest.NeedUserNamespaces(t)
		b := newFixture(t, container.Limits{})
		b.reopenEngine(linux.Config{FastSync: true, Protections: runc.Protections{UserNamespace: true, Seccomp: true}})
		b.publishDatabases()
		var first net.Conn
		w.InOutside(func() { // a job waits here until the other has written too
			w.Serve("tcp4", ":7001", func(conn net.Conn) {
				if first == nil {
					file, _ := conn.(*net.TCPConn).File()
					defer file.Close()
					first, _ = net.FileConn(file)
				} else {
					first.Close()
				}
			})
		})
		var jobs sync.WaitGroup
		for _, who := range []string{"ann", "bob"} {
			task := b.taskWith(`set -e; export PGPASSWORD=of-`+who+` PGHOST=db PGUSER=postgres
				while psql -c "" 2>&1 | grep -q "starting up"; do sleep 0.05; done
				psql -qc "create table t (who text); insert into t values ('`+who+`')"
				printf 'APPEND who `+who+`\r\nQUIT\r\n' | nc cache 6379 >/dev/null
				nc -w 120 `+world.OutsideName+` 7001 -e cat
				echo $(psql -Atc 'select who from t') $(printf 'GET who\r\nQUIT\r\n' | nc cache 6379 | tr -d '\r') "<$POSTGRES_PASSWORD>"`,
				&pb.Service{Name: "db", Image: "postgres", Env: []*pb.EnvVar{{Name: "POSTGRES_PASSWORD", Value: "of-" + who}}},
				&pb.Service{Name: "cache", Image: "redis"})
			task.Spec.GetSandbox().Image = "postgres"
			jobs.Go(func() {
				if log := b.mustSucceed(b.executor, task); !strings.HasSuffix(log,
					"[service db answers on port 5432]\n[service cache answers on port 6379]\n"+who+" $3 "+who+" +OK <>\n") {
					t.Errorf("the log of %s is\n%s", who, log)
				}
			})
		}
		jobs.Wait()
	})
}

func TestServiceFilesInitializePostgreSQL(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b, cluster := newFixture(t, container.Limits{}), new(files.Cluster)
		b.reopenEngine(linux.Config{FastSync: true})
		b.publishDatabases()
		job := shell(`export PGPASSWORD=test PGHOST=db PGUSER=postgres
			while psql -c "" 2>&1 | grep -q "starting up"; do sleep 0.05; done; psql -Atc 'select who from t' >out`)
		job.Image = "postgres"
		cluster.NewWorker(t, b.executor, t.TempDir()).Run(&pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: job}, Artifacts: []string{"out"},
			Upload: cluster.Upload(t, map[string]string{"sql/1.sql": "create table t (who text);", "seed": "insert into t values ('ann');"}),
			Services: []*pb.Service{{Name: "db", Image: "postgres", Env: []*pb.EnvVar{{Name: "POSTGRES_PASSWORD", Value: "test"}},
				Files: []*pb.ServiceFile{
					{Source: "sql", Target: "/docker-entrypoint-initdb.d"},
					{Source: "seed", Target: "/docker-entrypoint-initdb.d/2.sql"},
				}}},
		}).Want(files.Succeeded, "out=ann")
	})
}

func TestServicesFollowTheirImage(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		b.publishService("echo", v1.Config{
			User:         "postgres",
			WorkingDir:   "/srv",
			Env:          []string{"A=image", "B=image"},
			ExposedPorts: exposing("80/tcp", "53/udp"),
			Entrypoint: []string{"sh", "-c",
				`exec nc -ll -p $0 -e echo $(id -u):$(id -g) $PWD $HOME $A $B $(tr '\0' '\n' </proc/$$/environ | grep ^b.c=) "<$WEIR_JOB_ID>" $(df -k /dev/shm | grep -c ' 4096 ')`},
			Cmd: []string{"80"},
		})
		run := func() {
			task := b.taskWith("nc a 80 -e sh -c 'cat >/tmp/a'; nc b 81 -e sh -c 'cat >/tmp/b'; cat /tmp/a /tmp/b", &pb.Service{Name: "a", Image: "echo"},
				&pb.Service{
					Name:  "b",
					Image: "echo",
					Args:  []string{"81"},
					Ports: []uint32{81},
					Env:   []*pb.EnvVar{{Name: "B", Value: "own"}, {Name: "b.c", Value: "d"}},
				})
			task.Spec.ShmBytes = 4 << 20
			const both = "999:998 /srv /var/lib/postgresql image "
			if log := b.mustSucceed(b.executor, task); !strings.HasSuffix(log, both+"image <> 1\n"+both+"own b.c=d <> 1\n") {
				t.Errorf("the log is\n%s", log)
			}
		}
		run()

		results, _ := filepath.Glob(filepath.Join(b.dir, "engine/results/*.json"))
		for _, file := range results { // Rewrite the results as earlier releases stored them.
			text, err := os.ReadFile(file)
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(file, bytes.ReplaceAll(text, []byte(`"Entry":`), []byte(`"Unknown":`)), 0o600))
		}
		b.reopenEngine(linux.Config{})
		run()
	})
}

// MongoDB's image runs a first server at 127.0.0.1 to create its users. The job must wait for the real one.
func TestServicesThatListenAtLoopback(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		for _, c := range []struct {
			wait         time.Duration
			script, want string
		}{
			{time.Hour, "nc -l -p 80 127.0.0.1 -e true; sleep 1; exec nc -ll -p 80 -e echo real", "[service db answers on port 80]\nreal\n"},
			{0, "exec nc -ll -p 80 127.0.0.1 -e echo real", "let it listen at all addresses]\n[service db answers on port 80]\nreal\n"},
		} {
			*sandbox.SetupServerWait = c.wait
			task := b.taskWith("nc db 80 -e sh -c 'cat >/tmp/said'; cat /tmp/said",
				&pb.Service{Name: "db", Image: "busybox", Ports: []uint32{80}, Args: []string{"sh", "-c", c.script}})
			if log := b.mustSucceed(b.executor, task); !strings.HasSuffix(log, c.want) {
				t.Errorf("%s: the log is\n%s", c.script, log)
			}
		}
	})
}

func TestServicesThatFail(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		b.publishService("stranger", v1.Config{User: "nobody", Cmd: []string{"true"}})
		b.publishService("web", v1.Config{Cmd: []string{"nc", "-ll", "-p", "80", "-e", "true"}, ExposedPorts: exposing("80")})
		script := func(text string) *pb.Service {
			return &pb.Service{Name: "db", Image: "busybox", Ports: []uint32{80}, Args: []string{"sh", "-c", text}}
		}
		for _, c := range []struct {
			services     []*pb.Service
			timeout      time.Duration
			message, log string
		}{
			{[]*pb.Service{script("seq 100; exit 3")}, 0, "^service db exited with code 3$", "its last output follows]\ndb | 51\n"},
			{
				[]*pb.Service{script("sleep 600")},
				time.Second,
				"^service db did not answer on port 80 within 1s: .*--service-port db:PORT",
				"it has printed nothing]",
			},
			{[]*pb.Service{script("x=xxxxxxxx; while :; do x=$x$x; done")}, 0, "^service db exceeded its memory limit of 32 ?MiB", ""},
			{[]*pb.Service{{Name: "db", Image: "busybox"}}, 0, "^service db cannot start: its image has no entry point", ""},
			{
				[]*pb.Service{{Name: "db", Image: "busybox", Args: []string{"nosuch"}, Ports: []uint32{80}}},
				0,
				"^service db cannot start: .*command not found",
				"",
			},
			{[]*pb.Service{{Name: "db", Image: "busybox", Args: []string{"nosuch"}}}, 0, "^service db cannot start: .*command not found", ""},
			{[]*pb.Service{{Name: "db", Image: "busybox", Args: []string{"/bin"}}}, 0, "^service db cannot start: .*not executable", ""},
			{[]*pb.Service{{Name: "db", Image: b.registry + "/nosuch"}}, 0, "^service db cannot start: .*nosuch", ""},
			{[]*pb.Service{{Name: "db", Image: "stranger"}}, 0, `^service db cannot start: its image runs as "nobody"`, ""},
			{[]*pb.Service{{Name: "a", Image: "web"}, {Name: "b", Image: "web"}}, 0, "^service b cannot start: service a has port 80 too", ""},
		} {
			b.config.ServiceTimeout = c.timeout
			b.open()
			task := b.taskWith("echo the job ran", c.services...)
			task.Spec.Limits = &pb.Limits{MemoryBytes: 32 << 20}
			var out bytes.Buffer
			o, err := b.executor.Run(t.Context(), task, &out)
			if log := out.String(); err != nil || !regexp.MustCompile(c.message).MatchString(o.Message) ||
				!strings.Contains(log, c.log) || strings.Contains(log, "the job ran") {
				t.Errorf("%v, %v; want %q and %q\n%s", o, err, c.message, c.log, log)
			}
		}
	})
}

func TestServicesBeforeTheJobStarts(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		b.publishService("idle", v1.Config{Cmd: []string{"sleep", "600"}})
		var out bytes.Buffer
		o, err := b.executor.Run(t.Context(), b.taskWith("true", &pb.Service{Name: "db", Image: "idle"}), &out)
		if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || !strings.Contains(o.Message, "idle@sha256:") {
			t.Errorf("with a service that has no port: %v, %v\n%s", o, err, &out)
		}

		// The service named "once" has long ended when db answers.
		b.mustSucceed(b.executor, b.taskWith("true", &pb.Service{Name: "once", Image: "busybox", Args: []string{"true"}},
			&pb.Service{
				Name:  "db",
				Image: "busybox",
				After: []string{"once"},
				Ports: []uint32{80},
				Args:  []string{"sh", "-c", "sleep 0.5; exec nc -ll -p 80 -e true"},
			}))

		// Service a answers only after db has printed more than a pipe holds. The job then still
		// waits for db.
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		log := &watchedLog{want: "[service a answers on port 80]\n", then: func() { stop(executor.ErrCancelled) }}
		o, err = b.executor.Run(ctx, b.taskWith("true",
			scriptService("a", "until nc db 82 </dev/null; do sleep 0.05; done; exec nc -ll -p 80 -e true", 80),
			scriptService("db", "yes loading | head -n 200000; exec nc -ll -p 82 -e true", 81)), log)
		const want = "waited for service db to answer on port 81; its last output follows]\ndb | loading\n"
		if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED || !strings.Contains(log.text.String(), want) {
			t.Errorf("%v, %v\n%s", o, err, &log.text)
		}
	})
}

func TestServicesInGVisor(t *testing.T) {
	runtime := testenv.Need(t, "runsc", "runsc")
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		b.reopenEngine(linux.Config{Runtime: runtime})
		b.mustSucceed(b.executor, b.taskWith("true", &pb.Service{Name: "db", Image: "busybox", Args: []string{"sleep", "600"}},
			scriptService("web", "exec httpd -f -p 80", 80)))
		var out bytes.Buffer
		o, err := b.executor.Run(t.Context(), b.taskWith("true", &pb.Service{Name: "db", Image: "busybox", Args: []string{"nosuch"}}), &out)
		if err != nil || !strings.HasPrefix(o.Message, "service db cannot start") {
			t.Errorf("%v, %v\n%s", o, err, &out)
		}
	})
}

func TestServicesWhileTheJobRuns(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		service := func(text string) *pb.Service {
			return &pb.Service{Name: "db", Image: "busybox", Ports: []uint32{80}, Args: []string{"sh", "-c", text}}
		}
		// The service ends at its second connection. The job ends when the test has seen that in
		// the log.
		log := &watchedLog{want: "[service db exited with code 9; its last output follows]\ndb | bye\n", then: func() {
			checkouts, _ := filepath.Glob(filepath.Join(b.dir, "work/*/*"))
			for _, dir := range checkouts {
				_ = os.WriteFile(filepath.Join(dir, "seen"), nil, 0o644)
			}
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		o, err := b.executor.Run(ctx, b.taskWith("until [ -e seen ]; do nc db 81 </dev/null 2>/dev/null; sleep 0.05; done; exit 1",
			service("nc -ll -p 80 -e true & nc -l -p 81 -e true; echo bye; exit 9")), log)
		if err != nil || o.Message != "the program exited with code 1; before that, service db exited with code 9" {
			t.Errorf("%v, %v\n%s", o, err, &log.text)
		}

		// A job that is cancelled still has its services while it cleans up.
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		log = &watchedLog{want: "ready\n", then: func() { stop(executor.ErrCancelled) }}
		_, _ = b.executor.Run(ctx, b.taskWith(`trap 'nc db 80 -e sh -c "cat >/tmp/said"; cat /tmp/said; exit' TERM; echo ready; while :; do sleep 0.05; done`,
			service("exec nc -ll -p 80 -e echo still here")), log)
		if !strings.HasSuffix(log.text.String(), "still here\n") {
			t.Errorf("the log is\n%s", &log.text)
		}
	})
}

func TestServicesEndWithKilledWorker(t *testing.T) {
	if dir := os.Getenv("WEIR_TEST_VICTIM"); dir != "" {
		b := newFixtureIn(t, dir, container.Limits{})
		_, _ = b.executor.Run(t.Context(), b.taskWith("echo ready; sleep 600",
			&pb.Service{Name: "db", Image: "busybox", Ports: []uint32{80}, Args: []string{"nc", "-ll", "-p", "80", "-e", "echo", dir}}), os.Stdout)
		return
	}
	world.Run(t, func(t *testing.T, _ *world.World) {
		dir := t.TempDir()
		isServiceRunning := func() bool {
			processes, _ := filepath.Glob("/proc/[0-9]*/cmdline")
			return slices.ContainsFunc(processes, func(file string) bool {
				args, _ := os.ReadFile(file)
				return bytes.Contains(args, []byte("\x00echo\x00"+dir))
			})
		}
		worker := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		worker.Env = append(os.Environ(), "WEIR_TEST_VICTIM="+dir)
		wasRunning := false
		log := &watchedLog{want: "\nready\n", then: func() { wasRunning, _ = isServiceRunning(), worker.Process.Kill() }}
		worker.Stdout = log
		if err := worker.Run(); !wasRunning {
			t.Fatalf("the service did not run: %v\n%s", err, &log.text)
		}
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for began := time.Now(); isServiceRunning(); <-tick.C {
			if time.Since(began) > time.Minute {
				t.Fatal("the service has outlived its worker")
			}
		}
		// the new fixture checks that the next worker removes all leftover files
		newFixtureIn(t, dir, container.Limits{})
	})
}
