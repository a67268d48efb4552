package joblog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/spool"
)

// KeepLongOutput appends a job's output to its log, if it is too long for an outcome.
func KeepLongOutput(output string, log *spool.Log, limit int64) verdict.Output {
	if len(output) <= longoutput.MaxInlineBytes {
		return verdict.Output{}
	}
	output = strings.ToValidUTF8(output, "")
	if log.Size()+int64(len(output)) > limit {
		return verdict.Output{Err: fmt.Errorf("the job's output of %d bytes is kept with its log, "+
			"which has no room for it below its limit of %d bytes", len(output), limit)}
	}
	_, err := fmt.Fprintf(log, logtext.JobOutput+"%d bytes:\n", len(output))
	ref := longoutput.New(log.Size(), output)
	if err == nil {
		_, err = log.Write([]byte(output + "\n"))
	}
	if err = errors.Join(err, log.Cut()); err != nil {
		return verdict.Output{Err: fmt.Errorf("could not keep the job's output of %d bytes with its log: %w", len(output), err)}
	}
	return verdict.Output{Reference: ref.String()}
}
