package ui

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestEscapeRunnerCommands(t *testing.T) {
	for text, want := range map[string]string{
		"files:\n  ::error::a\n\t::add-mask::b\n": "files:\n  :\\x3aerror::a\n\t:\\x3aadd-mask::b\n",
		"\u00a0::set-output name=a::b":            "\u00a0:\\x3aset-output name=a::b",
		"made 'a###[error]b' ##vso[task.x]":       `made 'a##\x23[error]b' #\x23vso[task.x]`,
		"Foo::Bar::Baz.3pm ::error::a":            "",
		"::1  ::2":                                "",
		"## [a] #[b]":                             "",
	} {
		if want == "" {
			want = text
		}
		if got := EscapeRunnerCommands(text); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestPrintersGiveTheRunnerNoCommand(t *testing.T) {
	const name = "::error::a ##[error]b"
	var text, document strings.Builder
	testenv.Must(t, Text{W: &text}.Print(nil, func(table *Table) { table.Line("  %s", name) }))
	testenv.Must(t, JSON{W: &document}.Print(&pb.DoubtfulFile{Name: name}, nil))
	var decoded struct{ Name string }
	testenv.Must(t, json.Unmarshal([]byte(document.String()), &decoded))
	if strings.Contains(text.String(), "::error") || strings.Contains(text.String()+document.String(), "##[") || decoded.Name != name {
		t.Errorf("got %s and %s", &text, &document)
	}
}
