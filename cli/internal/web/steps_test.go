package web

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestStepsOfDockerBuilds(t *testing.T) {
	is := stepMatcher(&pb.Job{Spec: &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{}}}})
	for line, want := range map[string]bool{
		"[1/2] RUN make\n": true, "[build 2/5] COPY . .\n": true, "Step 1/5 : FROM alpine\n": true, "exporting to image\n": true,
		"Pushing registry.example.org/app:1\n": true, "[info] 1/2 done\n": false, "Step by step\n": false, "exporting to a file\n": false, "\n": false,
	} {
		if is([]byte(line)) != want {
			t.Errorf("%q: want %v", line, want)
		}
	}
}
