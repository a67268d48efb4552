package bytesize

import "testing"

func TestSize(t *testing.T) {
	for text, want := range map[string]Size{"0": 0, "17": 17, "17B": 17, "4KiB": 4096, "3MiB": 3 << 20, "20GiB": 20 << 30, "1TiB": 1 << 40,
		"010": 10, "20GB": 20e9, "4G": 4 << 30, "512m": 512 << 20, "2Gi": 2 << 30, "1.5GiB": 3 << 29, " 1.1 kb ": 1100, "0.3KiB": 307} {
		var s, again Size
		if err := s.Set(text); err != nil || s != want {
			t.Errorf("%q is %d, %v; want %d", text, s, err, want)
		}
		if err := again.Set(s.String()); err != nil || again != s {
			t.Errorf("%q printed as %q reads as %d, %v", text, s, again, err)
		}
	}
	for _, text := range []string{"", "GiB", "-1", "1.5", "1,5GiB", "9999999TiB", "5iB", "1e3", "0.0001K", "5 pounds"} {
		var s Size
		if err := s.Set(text); err == nil {
			t.Errorf("%q is accepted as %d", text, s)
		}
	}
}
