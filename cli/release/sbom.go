//go:build linux

package main

import (
	"context"
	"debug/buildinfo"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// bom is a bill of materials in CycloneDX format, with only the fields used here.
type bom struct {
	Format   string `json:"bomFormat"`
	Spec     string `json:"specVersion"`
	Version  int    `json:"version"`
	Metadata struct {
		Timestamp string    `json:"timestamp"`
		Component component `json:"component"`
	} `json:"metadata"`
	Components []component `json:"components"`
}

type component struct {
	Type    string `json:"type"`
	Ref     string `json:"bom-ref"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl"`
	Hashes  []hash `json:"hashes,omitempty"`
}

type hash struct {
	Algorithm string `json:"alg"`
	Content   string `json:"content"`
}

// billOfMaterials lists the modules in the build information of all programs.
func billOfMaterials(_ context.Context, r *release) error {
	all := map[string]component{}
	for _, t := range r.targets {
		info, err := buildinfo.ReadFile(r.programPath(t.os, t.arch))
		if err != nil {
			return err
		}
		all["std"] = goModule("library", "std", strings.TrimPrefix(info.GoVersion, "go"), "")
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			all[m.Path] = goModule("library", m.Path, m.Version, m.Sum)
		}
	}
	b := bom{Format: "CycloneDX", Spec: "1.5", Version: 1}
	b.Metadata.Timestamp = r.date.Format(time.RFC3339)
	b.Metadata.Component = goModule("application", modulePath, "v"+r.version, "")
	for _, path := range slices.Sorted(maps.Keys(all)) {
		b.Components = append(b.Components, all[path])
	}
	return createFile(filepath.Join(r.out, fmt.Sprintf("weir_%s.cdx.json", r.version)), func(w io.Writer) error {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(b)
	})
}

// goModule is a module with its sum from go.sum.
func goModule(kind, path, version, sum string) component {
	url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
	c := component{Type: kind, Ref: url, Name: path, Version: version, PURL: url}
	if raw, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(sum, "h1:")); err == nil && len(raw) > 0 {
		c.Hashes = []hash{{"SHA-256", fmt.Sprintf("%x", raw)}}
	}
	return c
}
