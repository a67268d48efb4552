package cmdline

import (
	"io"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The allocations stand for the time, which a busy machine would blur.
func TestRepeatedFlagsParseInLinearTime(t *testing.T) {
	countAllocations := func(repeats int) float64 {
		args := slices.Repeat([]string{"--env", "A=b"}, repeats)
		return testing.AllocsPerRun(1, func() {
			c := &cobra.Command{}
			c.Flags().StringArray("env", nil, "")
			CheckValues(c.Flags(), io.Discard)
			if err := checkMissingValues(c, args); err != nil {
				t.Fatal(err)
			}
			if err := c.Flags().Parse(args); err != nil {
				t.Fatal(err)
			}
		})
	}
	if few, many := countAllocations(200), countAllocations(2000); many > 12*few {
		t.Errorf("ten times the flags take %.0f times the allocations", many/few)
	}
}

// countedList counts how often all of its values are formatted.
type countedList struct {
	pflag.Value
	formatted int
}

func (l *countedList) String() string {
	l.formatted++
	return l.Value.String()
}

func TestRepeatedFlagIsNotFormattedForEachValue(t *testing.T) {
	flags := NewFlagSet()
	flags.StringArray("env", nil, "")
	list := &countedList{Value: flags.Lookup("env").Value}
	flags.Lookup("env").Value = list
	CheckValues(flags, io.Discard)
	if err := flags.Parse([]string{"--env", "A=b", "--env", "C=d"}); err != nil || list.formatted > 0 {
		t.Errorf("the list was formatted %d times, with error %v", list.formatted, err)
	}
}
