package git

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
)

// systemBundles are where systems keep the public certificate authorities.
var systemBundles = []string{
	"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
}

// bundleAuthorities writes the certificates of some files and directories to one file, with those
// of the system, and returns its path. It returns "" if no place is named.
//
// Git and git-lfs honour different variables, depending on their TLS library, and would trust a
// private authority instead of the public ones. A single bundle works the same way for both.
func (s *Source) bundleAuthorities(places []string) (string, error) {
	var bundle bytes.Buffer
	seen := map[string]bool{}
	add := func(file string) (found bool) {
		text, _ := os.ReadFile(file) // a directory of certificates may hold other things
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if block.Type != "CERTIFICATE" && block.Type != "TRUSTED CERTIFICATE" {
				continue // such as a private key
			}
			found = true
			if !seen[string(block.Bytes)] {
				seen[string(block.Bytes)] = true
				bundle.Write(pem.EncodeToMemory(block))
			}
		}
		return found
	}
	for _, place := range places {
		found := place == "" || add(place)
		entries, _ := os.ReadDir(place) // no entries if place is a file
		for _, entry := range entries {
			found = add(filepath.Join(place, entry.Name())) || found
		}
		if !found {
			s.log.Warn("a certificate authority path configured for git has no readable PEM certificate", "path", place)
		}
	}
	if bundle.Len() == 0 {
		return "", nil
	}
	for _, file := range systemBundles {
		add(file)
	}
	s.authorities = bundle.Bytes()
	return s.authoritiesFile(), s.writeAuthorities()
}

func (s *Source) authoritiesFile() string { return filepath.Join(s.dir, "weir-authorities.pem") }

func (s *Source) writeAuthorities() error {
	if err := os.WriteFile(s.authoritiesFile(), s.authorities, 0o600); err != nil {
		return fmt.Errorf("collect certificate authorities for git: %w", err)
	}
	return nil
}
