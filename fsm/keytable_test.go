package fsm

import "testing"

// Snapshots list keys in the table's order, and are read back in that of keyLess.
func TestKeyEntriesHaveTheOrderOfKeys(t *testing.T) {
	var keys []*requestKey
	for _, client := range []string{"a", "ab"} {
		for _, id := range []string{"", "a", "a\x00", "a\x00b", "ab", "abcdefg", "abcdefgh", "abcdefgh\x00", "abcdefghi", "abcdefgi", "b", "\xff"} {
			keys = append(keys, &requestKey{client: client, id: id})
		}
	}
	for _, a := range keys {
		for _, b := range keys {
			if got := keyEntryLess(entryOf(a), entryOf(b)); got != keyLess(a, b) {
				t.Errorf("%s %q is before %s %q: %v", a.client, a.id, b.client, b.id, got)
			}
		}
	}
}
