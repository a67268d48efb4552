package cmdline

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/text/duration"
)

// checkedValue wraps a flag's value. It converts common spellings, such as "yes", to the form that
// the flag parses. It warns if a single-value flag is given twice with different values.
type checkedValue struct {
	pflag.Value
	name         string
	warnings     io.Writer
	limitsMemory bool
	isSet        bool
	warned       bool
}

// CheckedByCluster is an annotation for a memory flag. It turns off the local check for too small a
// limit, because the cluster refuses such a limit, with a different exit code.
const CheckedByCluster = "checked-by-cluster"

// CheckValues wraps each flag's value in a checkedValue, unless it is already wrapped.
func CheckValues(fs *pflag.FlagSet, warnings io.Writer) {
	fs.VisitAll(func(f *pflag.Flag) {
		if _, done := f.Value.(*checkedValue); !done {
			limitsMemory := f.Value.Type() == "size" && strings.HasSuffix(f.Name, "memory") && f.Annotations[CheckedByCluster] == nil
			f.Value = &checkedValue{Value: f.Value, name: f.Name, warnings: warnings, limitsMemory: limitsMemory}
		}
	})
}

// CheckAllValues calls CheckValues for a command and all its subcommands.
func CheckAllValues(c *cobra.Command, warnings io.Writer) {
	CheckValues(c.Flags(), warnings)
	CheckValues(c.PersistentFlags(), warnings)
	for _, sub := range c.Commands() {
		CheckAllValues(sub, warnings)
	}
}

// PrepareForHelp unwraps the flags' values. The help needs the original types to decide which
// defaults to show.
func PrepareForHelp(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		f.Value = UnwrapValue(f.Value)
		if _, isSwitch := f.Value.(interface{ IsBoolFlag() bool }); isSwitch {
			f.Value = plainSwitch{f.Value}
		}
	})
}

// plainSwitch hides the method IsBoolFlag, for which pflag's help adds "[=true|false]" to a flag's name.
type plainSwitch struct{ pflag.Value }

// UnwrapValue returns the value behind a checkedValue.
func UnwrapValue(v pflag.Value) pflag.Value {
	if checked, ok := v.(*checkedValue); ok {
		return checked.Value
	}
	return v
}

// Set implements pflag.Value. The warning about a repeated flag does not show the values, because
// they may be secrets.
func (v *checkedValue) Set(text string) error {
	if v.limitsMemory {
		if err := checkMemory(text); err != nil {
			return err
		}
	}
	if IsRepeatable(v.Value) { // String would format all of its values
		return v.setNormalized(text)
	}
	before := v.String()
	if err := v.setNormalized(text); err != nil {
		return err
	}
	if v.isSet && !v.warned && v.String() != before {
		v.warned = true
		fmt.Fprintf(v.warnings, "weir: warning: --%s takes one value, but was given more than once with different values: "+
			"only the last is used\n", v.name)
	}
	v.isSet = true
	return nil
}

func (v *checkedValue) setNormalized(text string) error {
	itemType, hasCommas := strings.CutSuffix(v.Type(), "Slice")
	items := []string{text}
	if hasCommas && !strings.Contains(text, `"`) { // quoted items are taken as they are
		items = strings.Split(text, ",")
		for i := range items {
			items[i] = strings.TrimSpace(items[i])
		}
		items = slices.DeleteFunc(items, func(item string) bool { return item == "" })
	}
	for i := range items {
		var err error
		if items[i], err = normalizeValue(itemType, items[i]); err != nil {
			return err
		}
	}
	err := v.Value.Set(strings.Join(items, ","))
	if err == nil || !slices.Contains(numberTypes, itemType) {
		return err
	}
	if bad, ok := errors.AsType[*strconv.NumError](err); ok { // it names the item of a list
		text = bad.Num
	}
	return fmt.Errorf("%q is not a number that this flag accepts: write digits without a unit", text)
}

// numberTypes are the names of pflag's types for numbers.
var numberTypes = []string{"int", "int32", "int64", "uint", "uint32", "uint64", "float64"}

// IsRepeatable reports whether a flag collects all the values that it is given.
func IsRepeatable(v pflag.Value) bool {
	_, isSlice := UnwrapValue(v).(pflag.SliceValue)
	return isSlice || strings.HasSuffix(v.Type(), "Array") || strings.HasPrefix(v.Type(), "stringTo")
}

// normalizeValue rewrites a value in the syntax that flags of the given type parse.
func normalizeValue(flagType, text string) (string, error) {
	switch flagType {
	case "bool":
		on, err := ParseSwitch(text)
		return strconv.FormatBool(on), err
	case "duration":
		d, err := duration.Parse(text)
		return d.String(), err
	}
	if slices.Contains(numberTypes, flagType) {
		return strings.TrimSpace(text), nil
	}
	return text, nil
}

// ParseSwitch parses a boolean, which may also be written as yes, no, on or off.
func ParseSwitch(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither on nor off: write true, yes or on, or else false, no or off", text)
}

// checkMemory refuses a memory limit that is too small for any build to start.
func checkMemory(text string) error {
	const minProcess, minContainer = 1 << 20, 6 << 20
	var size bytesize.Size
	if err := size.Set(text); err != nil || size == 0 {
		return err
	}
	if _, err := strconv.Atoi(strings.TrimSpace(text)); err == nil && size < minContainer {
		return fmt.Errorf("a size without a unit is in bytes, and no build can run in %d bytes of memory: "+
			"add a unit, as in %[1]dMiB", int64(size))
	}
	if size < minProcess {
		return fmt.Errorf("no build can run in %v of memory: give at least %v", size, bytesize.Size(minContainer))
	}
	return nil
}

// NewFlagSet returns a set that keeps its flags in the order of their declaration.
func NewFlagSet() *pflag.FlagSet {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false
	return flags
}
