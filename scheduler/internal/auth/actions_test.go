package auth

import "testing"

func TestEveryMethodHasWordsForRefusals(t *testing.T) {
	for method := range Table() {
		if describeAction(method) == "" {
			t.Errorf("%s is missing in actionWords", method)
		}
	}
}
