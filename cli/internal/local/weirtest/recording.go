//go:build linux

package weirtest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// UnpackRecording unpacks a .tar.zst archive of files that a past release wrote into a new directory,
// and returns when the newest of them was written.
//
// It makes the certificates as old as they were then, so that they never expire. They keep their keys
// and serial numbers, and so the recorded capabilities still work. The archive must have the CA's key.
func UnpackRecording(t testing.TB, archive, dir string) (recordedAt time.Time) {
	t.Helper()
	extractArchive(t, archive, dir)
	r := renewal{t: t, renewed: map[string]string{}}
	var filesWithCertificates []string
	testenv.Must(t, filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if info.ModTime().After(recordedAt) {
			recordedAt = info.ModTime()
		}
		if entry.Name() == "ca-key.pem" {
			r.loadAuthority(filepath.Dir(file))
		}
		if extension := filepath.Ext(file); extension == ".pem" || extension == ".setup" {
			filesWithCertificates = append(filesWithCertificates, file)
		}
		return nil
	}))
	r.shift = time.Since(recordedAt)
	for _, file := range filesWithCertificates {
		r.renewFile(file)
	}
	return recordedAt
}

func extractArchive(t testing.TB, archive, dir string) {
	t.Helper()
	compressed, err := os.Open(archive)
	testenv.Must(t, err)
	defer compressed.Close()
	plain, err := zstd.NewReader(compressed)
	testenv.Must(t, err)
	defer plain.Close()
	testenv.Must(t, os.Mkdir(dir, 0o755)) // the job user must be able to traverse the directory
	extract := exec.Command("tar", "--extract", "--preserve-permissions", "--numeric-owner", "--file", "-", "--directory", dir)
	extract.Stdin = plain
	MustRun(t, extract)
}

// renewal moves the validity of recorded certificates to a later time.
type renewal struct {
	t           testing.TB
	shift       time.Duration
	authorities []tls.Certificate
	renewed     map[string]string // by the old PEM text, so that the copies of a certificate stay equal
}

func (r *renewal) loadAuthority(dir string) {
	ca, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem"))
	testenv.Must(r.t, err)
	r.authorities = append(r.authorities, ca)
}

// certificateText matches a certificate in a PEM file, or in a string of JSON.
var certificateText = lazyregexp.New(`-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----`)

func (r *renewal) renewFile(file string) {
	content, err := os.ReadFile(file)
	testenv.Must(r.t, err)
	text := certificateText.ReplaceAllStringFunc(string(content), func(found string) string {
		old := strings.ReplaceAll(found, `\n`, "\n")
		if r.renewed[old] == "" {
			r.renewed[old] = r.renewCertificate(old)
		}
		if old != found {
			return strings.ReplaceAll(r.renewed[old], "\n", `\n`)
		}
		return r.renewed[old]
	})
	if text != string(content) {
		testenv.Must(r.t, os.WriteFile(file, []byte(text), 0o600))
	}
}

// renewCertificate takes and returns PEM text. It leaves a certificate of another CA as it is.
func (r *renewal) renewCertificate(text string) string {
	block, _ := pem.Decode([]byte(text))
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return text
	}
	for _, ca := range r.authorities {
		if cert.CheckSignatureFrom(ca.Leaf) != nil {
			continue
		}
		cert.NotBefore = cert.NotBefore.Add(r.shift)
		cert.NotAfter = cert.NotAfter.Add(r.shift)
		block.Bytes, err = x509.CreateCertificate(rand.Reader, cert, ca.Leaf, cert.PublicKey, ca.PrivateKey)
		testenv.Must(r.t, err)
		return strings.TrimSpace(string(pem.EncodeToMemory(block)))
	}
	return text
}
