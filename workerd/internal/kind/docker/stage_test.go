//go:build linux

package docker_test

import (
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// Artifacts come from the built stage, also when it is cached or pushed. The context may be uploaded, and
// steps notice its inputs.
func testFiles(b *fixture) {
	cluster := new(files.Cluster)
	w := cluster.NewWorker(b, b.executor, b.TempDir())
	w.Scope = b.scope
	job := inlineJob("FROM busybox AS build\nCOPY in /\n" +
		"RUN mkdir /out && cp /in /a && ln /a /out/a && ln -s /etc/passwd /out/l && cat /in /in > /twice\n" +
		"FROM scratch\nCOPY --from=build /twice /in\n")
	job.Dir, job.Target = "sub", "build"
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: job}, Artifacts: []string{"/out", "none"}, Upload: cluster.Upload(b, map[string]string{"sub/in": "x"})}
	w.Run(spec).Want(files.Succeeded, "out/a=x out/l->/etc/passwd", `"none" matched nothing`)
	job.Target, job.Push, spec.Artifacts = "", b.registry.host+"/app:files", []string{"i*"}
	spec.Inputs = []uint64{w.Run(spec).Want(files.Succeeded, "in=xx", "Pushed ").Job}
	job.Push, spec.Artifacts = "", []string{"**"}
	w.Run(spec).Want(files.Succeeded, "in=xxxx")
	job.Squash, job.Target, spec.Artifacts = true, "build", []string{"twice"} // for Docker's classic builder
	w.Run(spec).Want(files.Succeeded, "twice=xxxx")
	spec.Kind, spec.Artifacts = &pb.JobSpec_Docker{Docker: inlineJob("FROM scratch\nCOPY sub/in /etc/own\n")}, []string{"**"}
	w.Run(spec).Want(files.Succeeded, "etc/own=x")
	// Docker replaces these names in every container.
	const ownFiles = "FROM scratch\nCOPY sub/in /etc/hosts\nCOPY sub/in /sys\n"
	spec.Kind = &pb.JobSpec_Docker{Docker: inlineJob(ownFiles)}
	w.Run(spec).Want(files.Succeeded, "etc/hosts=x sys=x")
	spec.Kind = &pb.JobSpec_Docker{Docker: inlineJob("FROM scratch\nCOPY sub/in /app\nONBUILD COPY missing /\n")}
	w.Run(spec).Want(files.Succeeded, "app=x")
	spec.Kind, spec.Inputs = &pb.JobSpec_Docker{Docker: inlineJob("FROM busybox\nRUN touch /in && false\n")}, nil
	w.Run(spec).Want(files.Failed, "", "its built stage, and there is none")
}

func testFilesOfSeveralPlatforms(b *fixture) {
	cluster, job := new(files.Cluster), inlineJob("FROM scratch\nCOPY in /\n")
	job.Platform = "linux/amd64,linux/arm64"
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: job}, Artifacts: []string{"*/in"}, Upload: cluster.Upload(b, map[string]string{"in": "x"})}
	cluster.NewWorker(b, b.executor, b.TempDir()).Run(spec).Want(files.Succeeded, "linux_amd64/in=x linux_arm64/in=x")
}
