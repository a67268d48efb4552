package transfer

import (
	"context"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// An upload without layers is a single bundle that has no file times. The times may come in a
// second bundle, which holds the pb.UploadDetails.

// UnpackSingleBundle unpacks an upload without layers into an empty directory.
func (a *Attempt) UnpackSingleBundle(ctx context.Context, dir string, sources *filetimes.Sources, log io.Writer) error {
	details, err := a.readDetails(ctx, log)
	if err != nil {
		return err
	}
	options := bundle.UnpackOptions{KeepOutsideLinks: true}
	digests := digestList{}
	if a.hasCaches() {
		options.Digested = digests.addDigest
	}
	entries, _, err := a.unpackNeeded(ctx, a.grant.Files.Source, "the uploaded directory", jobtree.Tree{Root: dir}, options, log)
	if err != nil || (!a.hasCaches() && len(details.TimeSteps) == 0) {
		return err
	}
	a.project = details.Project
	if len(details.TimeSteps) != 0 && len(details.TimeSteps) != len(entries) {
		return jobfault.Failed("the job has the times of %d files, but its uploaded directory has %d: upload it again",
			len(details.TimeSteps), len(entries))
	}
	var order int64
	for i, e := range entries {
		if len(details.TimeSteps) > 0 {
			order += details.TimeSteps[i]
		}
		sources.Add(digests.describeEntry(e, ".", filetimes.Upload, order))
	}
	return nil
}

// maxDetailsBytes is enough for the times of bundle.MaxFiles files.
const maxDetailsBytes = 32 << 20

// readDetails returns the client's details about its uploaded directory, such as file times. They
// are empty for older clients.
func (a *Attempt) readDetails(ctx context.Context, log io.Writer) (*pb.UploadDetails, error) {
	details := &pb.UploadDetails{}
	if a.grant.Files.UploadDetails == "" {
		return details, nil
	}
	return details, a.readNeeded(ctx, a.grant.Files.UploadDetails,
		"the uploaded directory", log, func(ctx context.Context, reader *bundle.Reader) error {
			file, _, err := reader.OpenFile(ctx, bundle.DetailsFile)
			if err != nil {
				return err
			}
			defer file.Close()
			content, err := io.ReadAll(io.LimitReader(file, maxDetailsBytes))
			if err != nil {
				return err
			}
			return proto.Unmarshal(content, details)
		})
}
