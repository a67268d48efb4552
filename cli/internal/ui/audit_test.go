package ui

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestAuditDetailSpellsAllValuesOfSettings(t *testing.T) {
	fields := (&pb.PoolConfig{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		enum := fields.Get(i).Enum()
		for n := 1; enum != nil && n < enum.Values().Len(); n++ {
			if got := AuditDetail(string(enum.Values().Get(n).Name())); got != strings.ToLower(got) {
				t.Errorf("the audit shows %s", got)
			}
		}
	}
}
