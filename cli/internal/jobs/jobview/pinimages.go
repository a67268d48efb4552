package jobview

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// PinImages appends to each image of a job and its services the digest that the image had in an
// earlier run, because a tag may have moved since. The digests are recorded only in that run's log.
// It returns the images for which it found no digest.
func PinImages(spec *pb.JobSpec, readLog func() []byte) (unpinned []string) {
	sandbox := spec.GetSandbox()
	if sandbox == nil {
		return nil
	}
	var images []*string // in the order of their lines in the log
	for _, service := range spec.Services {
		images = append(images, &service.Image)
	}
	images = append(images, &sandbox.Image)
	readLog = sync.OnceValue(readLog)
	uses := map[string]int{}
	for _, image := range images {
		if strings.Contains(*image, "@") {
			continue
		}
		// Each use of a tag has its own line, since --platform does not apply to services. The worker
		// writes these lines before the command starts, so they are not the build's own output.
		uses[*image]++
		if digest := findDigest(readLog(), *image, uses[*image]); digest != "" {
			*image += "@" + digest
		} else {
			unpinned = append(unpinned, *image)
		}
	}
	return unpinned
}

// findDigest returns the digest in a log's line for the given use of an image, from 1, or else in its last such line.
func findDigest(log []byte, image string, use int) (digest string) {
	name := regexp.QuoteMeta(image)
	line := regexp.MustCompile(`(?m)^(?:` + name + ` is (sha256:[0-9a-f]{64})\b|\[` + name + logtext.TagHasMoved + `\])`)
	for _, found := range line.FindAllSubmatch(log, -1) {
		isMove := found[1] == nil
		switch {
		case isMove:
			use++
		case use == 0:
			return digest
		default:
			digest = string(found[1])
			use--
		}
	}
	return digest
}

// ReadLogStart returns the beginning of the log of a job's last attempt, as far as it can be read.
func ReadLogStart(ctx context.Context, cl *client.Client, j *pb.Job) (start []byte) {
	const maxBytes = 256 << 10
	if len(j.Attempts) == 0 {
		return nil
	}
	_ = cl.Tail(ctx, &pb.ReadLogRequest{Job: j.Id, Attempt: LastAttempt(j).GetNumber()}, func(d *pb.LogData) error {
		start = append(start, d.Data...)
		if len(start) >= maxBytes {
			return errors.New("read enough")
		}
		return nil
	})
	return start
}
