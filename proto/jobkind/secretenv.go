package jobkind

import (
	"fmt"
	"unicode/utf8"

	"github.com/weirbuild/weir/proto/pb"
)

// CheckSecretVariable returns an error if a value cannot reach the job's command unchanged as one of the
// variables in JobSpec.secret_env. A container's runtime reads the variables from JSON, which is UTF-8.
func CheckSecretVariable(s *pb.JobSpec, name, value string) error {
	if s.GetSandbox() != nil && !utf8.ValidString(value) {
		return fmt.Errorf("--secret-env %.130s: the value is not UTF-8, which a container's variables must be: "+
			"use --secret, and read the file in $WEIR_SECRETS", name)
	}
	return nil
}
