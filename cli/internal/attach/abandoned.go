package attach

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The cluster cannot tell a killed client from a lost network, since proxies and dying nodes close connections
// too. The client's own machine can: weir exec holds a lock on a file that names its job, and removes the file
// when the job has finished and its changes are back. The next command of that workspace cancels the jobs whose files
// nobody holds, and says where their changes are.

// abandonedJobTimeout is how long a command waits for such jobs to end. It is longer than the usual grace period.
const abandonedJobTimeout = 20 * time.Second

// jobMarks are those files, for one workspace on this machine. Without them, a job only ends later, so their
// errors are ignored.
type jobMarks struct {
	dir, prefix string // dir is empty if there are none
	workspace   *pb.Workspace
}

// findJobMarks takes a workspace that may be nil. Only the capability that has submitted a job finds its mark.
func findJobMarks(e *cmdenv.Env, workspace *pb.Workspace) jobMarks {
	cache, err := os.UserCacheDir()
	capability, capabilityErr := e.LoadCapability()
	if err != nil || capabilityErr != nil || workspace == nil {
		return jobMarks{}
	}
	host, _ := os.Hostname() // another machine with this home, or a copy of the cache, has the files but not their locks
	prefix := fmt.Sprintf("%.8x-", sha256.Sum256(fmt.Appendln(nil, host, cache, capability.Token().Hash(), workspace.Id)))
	return jobMarks{dir: filepath.Join(cache, "weir", "attached"), prefix: prefix, workspace: workspace}
}

// markJob says that this process is the client of a job, until release is called. Unless the job is settled
// then, with nothing left to say about it, the next command looks after it.
func (m jobMarks) markJob(ctx context.Context, id uint64) (release func(isSettled bool)) {
	if m.dir == "" || os.MkdirAll(m.dir, 0o700) != nil {
		return func(bool) {}
	}
	file := filepath.Join(m.dir, fmt.Sprintf("%s%d-%d", m.prefix, m.workspace.Command, id))
	unlock, err := fsutil.Try(ctx, file+".new")
	if err != nil {
		return func(bool) {}
	}
	_ = os.Rename(file+".new", file) // under this name it is never without its lock
	return func(isSettled bool) {
		if isSettled {
			_ = os.Remove(file)
		}
		unlock()
	}
}

// endAbandonedJobs cancels the jobs whose clients have gone, and waits until they have given back the workspace.
func (m jobMarks) endAbandonedJobs(ctx context.Context, e *cmdenv.Env, cl *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, abandonedJobTimeout)
	defer cancel()
	entries, _ := os.ReadDir(m.dir)
	for _, entry := range entries {
		numbers, isOurs := strings.CutPrefix(entry.Name(), m.prefix)
		command, job, _ := strings.Cut(numbers, "-")
		id, err := strconv.ParseUint(job, 10, 64)
		if !isOurs || err != nil {
			continue
		}
		file := filepath.Join(m.dir, entry.Name())
		if unlock, err := fsutil.Try(ctx, file); err == nil {
			err := m.endJob(ctx, e, cl, id, command)
			if why := client.Reason(err); err == nil || why == reason.NotFound || why == reason.Denied {
				_ = os.Remove(file)
			}
			unlock()
		}
	}
}

// endJob leaves the job alone unless it is that command of this workspace.
func (m jobMarks) endJob(ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64, command string) error {
	job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if its := job.GetSpec().GetWorkspace(); err != nil || its.GetId() != m.workspace.Id || fmt.Sprint(its.Command) != command {
		return err
	}
	if job.Outcome == nil {
		if job, err = cancelAbandonedJob(ctx, e, cl, job); err != nil {
			return err
		}
	}
	return offerStoredChanges(ctx, e, cl, job)
}

// cancelAbandonedJob returns the job once it has finished.
func cancelAbandonedJob(ctx context.Context, e *cmdenv.Env, cl *client.Client, job *pb.Job) (*pb.Job, error) {
	if !job.CancelRequested {
		e.PrintStatus("ending job %d, whose weir exec has gone", job.Id)
		if _, err := cl.Jobs().Cancel(ctx, &pb.CancelRequest{Id: job.Id, Reason: "its client has gone"}); err != nil {
			return nil, err
		}
	}
	e.ShowProgress("job %d is being cancelled", job.Id)
	defer e.EndProgress()
	err := cl.Watch(ctx, &pb.WatchRequest{Id: job.Id}, func(event *pb.JobEvent) error {
		job = event.Job
		return nil
	})
	return job, err
}

// offerStoredChanges says how to get the files that a finished job has written, if it has stored any.
func offerStoredChanges(ctx context.Context, e *cmdenv.Env, cl *client.Client, job *pb.Job) error {
	if job.Artifacts.GetBundle() == "" {
		return nil
	}
	reader, err := cl.OpenArtifacts(ctx, job.Id)
	if client.Reason(err) == reason.Expired {
		return nil
	}
	if err != nil {
		return err
	}
	entries, err := reader.Entries(ctx)
	var names []string
	for _, entry := range entries {
		if name, isChange := strings.CutPrefix(entry.Name, layers.ChangedFiles+"/"); isChange && entry.Type != bundle.Dir {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		e.PrintStatus("the changes of job %d to %s did not come back;\n  weir job download %[1]d DIR puts them into DIR/%[3]s",
			job.Id, ui.ListNames(names), layers.ChangedFiles)
	}
	if slices.ContainsFunc(entries, func(entry bundle.Entry) bool { return entry.Name == layers.DeletedList }) {
		e.PrintStatus("the deletions and renames of job %d did not come back;\n  weir job download %[1]d DIR lists them in DIR/%[2]s", job.Id, layers.DeletedList)
	}
	if slices.ContainsFunc(entries, func(entry bundle.Entry) bool { return entry.Name == layers.ChangedGit }) {
		e.PrintStatus("the commits and stashes of job %d did not come back;\n  weir job download %[1]d DIR puts them into DIR/%[2]s", job.Id, layers.ChangedGit)
	}
	return err
}
