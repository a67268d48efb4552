package packages

import (
	"os"
	"path"
	"regexp"
	"slices"
	"testing"
)

func TestDocumentsIncludeTheirPictures(t *testing.T) {
	names, err := Documents(t.Context(), "../../..")
	if err != nil {
		t.Skip(err) // not a checkout
	}
	picture := regexp.MustCompile(`!\[[^\]]*\]\(([^):]+)\)|<img[^>]* src="([^":]+)"`)
	for _, name := range names {
		text, _ := os.ReadFile("../../../" + name)
		for _, m := range picture.FindAllSubmatch(text, -1) {
			if file := path.Join(path.Dir(name), string(m[1])+string(m[2])); path.Ext(name) == ".md" && !slices.Contains(names, file) {
				t.Errorf("%s shows %s, which is not packaged", name, file)
			}
		}
	}
}
