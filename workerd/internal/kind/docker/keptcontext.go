//go:build linux

package docker

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// keptContext lets a build go on from an earlier one of the same client and project, so that the engine transfers
// only what has changed. docs/design/docker.md has the reasons for its rules.
type keptContext struct {
	attempt *jobdir.Attempt
	job     *pb.DockerJob
	stored  *jobfiles.KeptContext // nil: the job keeps nothing
	recipe  string                // see identifyRecipe
	source  string                // the same only for jobs with the same checkout; "" without a recipe
	record  contextRecord
	last    []tree.File // the earlier checkout; the regular files of its context have the times that the engine has seen
	files   []tree.File // the job's checkout

	isReused      bool // the checkout is that of the earlier build, perhaps updated
	needsNewTimes bool // a step may compare the times of files with what another build has left
	isSound       bool // the engine has ended its first try in good order
}

// contextRecord is the header of the stored list of files.
type contextRecord struct {
	Version    int    `json:"version"`
	Key        string `json:"key"`        // see Request.ContextKey
	Newest     int64  `json:"newest"`     // no file has had a later time under this key
	Dockerfile string `json:"dockerfile"` // its digest
	DirModes   string `json:"dir_modes"`  // see selectContext
	Dir        string `json:"dir"`        // the context's, in the checkout and without links

	// Of the checkout; see keptContext:
	Recipe  string   `json:"recipe"`
	Source  string   `json:"source"`
	Commits []string `json:"commits"`
	Layers  []string `json:"layers"`
}

// contextRecordVersion is the only version that is read. A context with another record starts afresh.
const contextRecordVersion = 1

// identifyRecipe returns a text that is the same only for jobs that make the same checkout of a source; "" if the job
// needs a new one. It differs between processes, since another weir or git may check a commit out differently.
func (e *Executor) identifyRecipe(a *jobdir.Attempt, job *pb.DockerJob) string {
	t := a.Task
	if job.GetIncludeGit() || t.Files.HasInputs() || job.GetNoCache() || choosesFrontend(job) {
		return ""
	}
	return digestOf(e.processID + job.GetContents())
}

// takeContext returns what an earlier build has kept for a job. The caller must close it.
func (e *Executor) takeContext(a *jobdir.Attempt, job *pb.DockerJob) (_ *keptContext, err error) {
	k := &keptContext{attempt: a, job: job}
	if a.Task.Files == nil {
		return k, nil
	}
	k.recipe = e.identifyRecipe(a, job)
	if k.recipe != "" {
		k.source = digestOf(fmt.Sprintf("%s %q %s", k.recipe, a.Task.Spec.GetGit().GetCommits(), a.Task.Files.DescribeUpload()))
	}
	k.stored, err = a.Task.Files.TakeContext(fmt.Sprintf("%q %q %q", job.GetDir(), job.GetPath(), job.GetTarget()), k.source)
	if err != nil {
		return nil, err
	}
	err = layers.WalkList(k.stored.RecordFile(), &k.record, func(f *tree.File, left int) { k.last = append(slices.Grow(k.last, left), *f) })
	hasClockGoneBack := time.Now().UnixNano() <= k.record.Newest
	if err != nil || k.record.Version != contextRecordVersion || hasClockGoneBack {
		k.record, k.last = contextRecord{}, nil
	}
	return k, nil
}

// dateContext gives the files of a request their times and sets its ContextKey, unless they need new times.
func (k *keptContext) dateContext(r *Request, out io.Writer) error {
	if k.stored == nil {
		return nil
	}
	dockerfile, err := readDockerfile(r.Dockerfile)
	if err != nil {
		return err
	}
	k.needsNewTimes = needsNewTimes(dockerfile, r.Job)
	if !k.needsNewTimes && !k.isReused { // otherwise the earlier build has checked that; see checkSameRules
		k.needsNewTimes, err = mayStartFromOutputs(dockerfile, r.Context)
	}
	if k.needsNewTimes || err != nil {
		return err
	}
	if err := k.dateCheckout(*r, dockerfile, out); err != nil {
		return fmt.Errorf("set the times of the build context: %w", err)
	}
	r.ContextKey = k.record.Key
	r.OnStep = func(step string) { k.needsNewTimes = k.needsNewTimes || mountsOutputs(step) } // of a base image's ONBUILD
	return nil
}

// dateCheckout sets the times of the context's files and of the Dockerfile, and records the checkout.
func (k *keptContext) dateCheckout(r Request, dockerfile string, out io.Writer) error {
	root, err := os.OpenRoot(k.attempt.Checkout())
	if err != nil {
		return err
	}
	defer root.Close()
	dir := k.attempt.WorkingDirName()
	isTouched, err := k.dateDockerfile(root, dir, r.Dockerfile)
	if err != nil {
		return err
	}
	if !k.isReused || k.record.Source != k.source {
		err = k.dateFiles(root, dir, r, dockerfile, out)
	} else if !isTouched {
		return nil
	}
	if err != nil {
		return err
	}
	return layers.WriteList(k.stored.RecordFile(), k.record, k.files)
}

// dateDockerfile gives a Dockerfile outside the context a new time. It reports whether that, or prepareDockerfile,
// has changed the list of files.
func (k *keptContext) dateDockerfile(root *os.Root, contextDir, file string) (isTouched bool, err error) {
	inline := k.nameInlineDockerfile(contextDir)
	name := cmp.Or(inline, path.Clean(k.job.GetPath()))
	if inline != "" || !tree.IsWithin(name, contextDir) {
		if err := os.Chtimes(file, time.Time{}, time.Unix(0, nextFileTime())); err != nil {
			return false, err
		}
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	stat, err := disk.Stat(name)
	switch listed := tree.Find(k.files, name); {
	case err != nil, listed != nil && listed.Stamp == stat.Stamp():
		return false, err
	case listed != nil && inline == "": // its content is the same
		listed.Stamp = stat.Stamp()
	default:
		k.files, err = relistFiles(root, k.files, []string{name})
	}
	return true, err
}

// dateFiles sets the times of the regular files in a directory of the checkout.
func (k *keptContext) dateFiles(root *os.Root, dir string, r Request, dockerfile string, out io.Writer) error {
	files, dirModes := selectContext(k.files, dir)
	if err := digestFiles(root, files); err != nil {
		return err
	}
	if dirModes != k.record.DirModes { // BuildKit would keep its checksum of a directory whose mode has changed
		k.record.Key, k.last = "", nil
	}
	if k.record.Dockerfile != digestOf(dockerfile) || k.record.Dir != dir || r.Job.GetNoCache() {
		k.last = nil
	}
	now := nextFileTime()
	chooseNewTimes(files, now, r.KeepsOrder)
	kept, ok := restoreTimes(files, k.last, k.record.Newest, r.KeepsOrder || mayCompareSources(dockerfile, root, files))
	if !ok || k.record.Key == "" {
		k.record.Key = rand.Text()
	}
	k.record = contextRecord{Version: contextRecordVersion, Key: k.record.Key, Newest: max(now, k.record.Newest), Dockerfile: digestOf(dockerfile), DirModes: dirModes,
		Dir: dir, Recipe: k.recipe, Source: k.source, Commits: k.attempt.Task.Spec.GetGit().GetCommits(), Layers: k.stored.ListLayers()}
	isExact, err := setFileTimes(root, files)
	if err != nil {
		return err
	}
	if !isExact { // the next build could give other content the same time
		k.record = contextRecord{}
	}
	if kept > 0 {
		_, _ = fmt.Fprintf(out, "Context: %d of %d files count as changed\n", len(files)-kept, len(files)) // the last line reports a broken log
	}
	k.files = tree.Patch(k.files, files)
	return nil
}

// noteBuild notes how the build has ended. After anything but a success or the build's own failure at the first
// try, the engine's copy of the context may be half written.
func (k *keptContext) noteBuild(tries int, err error) {
	_, hasFailed := errors.AsType[*jobfault.Failure](err)
	k.isSound = tries == 1 && (err == nil || hasFailed)
}

// close keeps the context for the next build, if that can rely on it.
func (k *keptContext) close() error {
	switch {
	case k.stored == nil:
	case k.needsNewTimes: // the project's other Dockerfiles could give it a cached layer with old times
		k.stored.DiscardProject()
	case !k.isSound || k.record.Key == "":
		k.stored.Discard()
	default:
		var bytes int64
		for i := range k.files {
			bytes += k.files[i].Size
		}
		return k.stored.Keep(k.attempt.Checkout(), k.source, bytes)
	}
	return nil
}
