//go:build linux

package chaostest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	severalPieces = 9 << 20 // a size in bytes that makes a bundle span several pieces
	numbersInLine = 15_000
)

// filesScript runs before script in a build with artifacts. The artifacts that it writes record the
// job, the attempt, and the first line of the job's upload or input.
const filesScript = `given=$(cat source out/origin 2>/dev/null | head -n 1)
rm -rf out; mkdir out
printf '%s\n' "$WEIR_JOB_ID $WEIR_ATTEMPT" "$given" >out/origin
yes "$WEIR_JOB_ID $WEIR_ATTEMPT $(seq -s ' ' "$6")" | head -c "$5" >out/data
chmod 750 out/data; chmod 640 out/origin; ln -s data out/link
`

// linesAboutFiles matches the lines that a worker adds to the log of a build with artifacts or
// caches. During an outage they include a line for each node, and advice.
var linesAboutFiles = regexp.MustCompile(
	`(?m)^(Unpacked |Stored the artifacts: |The artifacts are not stored yet: |Waiting for the cluster to |` +
		`the cluster's file store is unavailable: |Time: |\n?Cache |Caches: ).*\n((  .*\n)+.*\n)?`)

var numberLine = func() string {
	var line strings.Builder
	for i := range numbersInLine {
		fmt.Fprint(&line, " ", i+1)
	}
	return line.String() + "\n"
}()

// jobFiles holds the values that determine a job's artifacts, besides the job's id and attempt
// number.
type jobFiles struct {
	given string
	bytes int
}

// addFiles adds artifacts to two thirds of the jobs. A quarter of those jobs also get an upload,
// and another quarter get an earlier job's artifacts as input. It returns nil for a job without
// files.
func (l *load) addFiles(cl *client.Client, req *pb.SubmitRequest, r *rand.Rand) (*jobFiles, error) {
	if r.IntN(3) == 0 {
		return nil, nil
	}
	f := &jobFiles{bytes: r.IntN(20_000)}
	if r.IntN(5) == 0 {
		f.bytes += severalPieces
	}
	command := req.Spec.GetCommand()
	command.Argv[2] = filesScript + script
	command.Argv = append(command.Argv, fmt.Sprint(f.bytes), fmt.Sprint(numbersInLine))
	req.Spec.Artifacts = []string{"out"}
	switch choice, earlier := r.IntN(4), l.lastWithArtifacts.Load(); {
	case choice == 0:
		// Use only 50 different contents, so that some uploads are duplicates.
		f.given = fmt.Sprint("upload ", r.IntN(50))
		return f, l.uploadSource(cl, req, f.given)
	case choice == 1 && earlier != nil:
		f.given, req.Spec.Inputs = originOf(earlier), []uint64{earlier.Id}
	}
	return f, nil
}

func (l *load) uploadSource(cl *client.Client, req *pb.SubmitRequest, text string) error {
	dir, err := os.MkdirTemp(l.Dir, "source-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.WriteFile(filepath.Join(dir, "source"), []byte(text+"\n"), 0o644); err != nil {
		return err
	}
	return cl.UploadDir(l.t.Context(), req, dir, client.UploadOptions{})
}

func originOf(j *pb.Job) string { return fmt.Sprint(j.Id, " ", lastAttempt(j).GetNumber()) }

// checkArtifacts downloads a job's artifacts and compares them with what its last attempt wrote.
// Artifacts must survive every fault. Only a job that did not succeed may have none.
func (v *verdict) checkArtifacts(j *pb.Job) {
	v.load.mu.Lock()
	f := v.load.files[j.Id]
	v.load.mu.Unlock()
	if f == nil || (j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED && j.Artifacts == nil) {
		return
	}
	v.artifactsCompared++
	ctx, cancel := context.WithTimeout(v.w.t.Context(), testTimeout)
	defer cancel()
	dir := v.w.Path("download")
	v.w.Must(os.RemoveAll(dir))
	got, err := v.w.AdminClient.DownloadArtifacts(ctx, j.Id, dir)
	if err == nil {
		line := originOf(j) + numberLine
		err = errors.Join(
			compareFile(dir+"/out/origin", 0o640, originOf(j)+"\n"+f.given+"\n"),
			compareFile(dir+"/out/data", 0o750, strings.Repeat(line, f.bytes/len(line)+1)[:f.bytes]))
		if target, _ := os.Readlink(dir + "/out/link"); target != "data" || got.Files != 3 {
			err = errors.Join(err, fmt.Errorf("%d files, with a link to %q", got.Files, target))
		}
	}
	if err != nil {
		v.recordViolation(artifactsLost, "job %d: %v: %v", j.Id, err, j.Attempts)
	}
}

func compareFile(path string, mode fs.FileMode, want string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	got, err := os.ReadFile(path)
	if err == nil && (info.Mode() != mode || string(got) != want) {
		err = fmt.Errorf("%s has mode %v and %d bytes, %.40q; want %v and %d, %.40q", filepath.Base(path), info.Mode(), len(got), got, mode, len(want), want)
	}
	return err
}
