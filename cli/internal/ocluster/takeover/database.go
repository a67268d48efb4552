// Package takeover copies an OCluster scheduler's clients, rates and paused workers to a weir
// cluster. The capability files of OCluster's programs stay valid.
//
// It does not modify OCluster's files. It writes every secret to disk before the cluster accepts it,
// so an interrupted import can resume. It reports all incompatibilities before it changes anything.
package takeover

import (
	"cmp"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	_ "modernc.org/sqlite" // the driver

	"github.com/weirbuild/weir/fsm"
)

// Setup is the content of an OCluster scheduler's database.
type Setup struct {
	Pools   []string
	Clients []Client
	Workers map[string][]string // by pool
	Paused  map[string][]string // workers, by pool
}

// Client is a client of OCluster.
type Client struct {
	Name  string
	Hash  [sha256.Size]byte  // SHA-256 of the object id in the client's capability
	Rates map[string]float64 // by pool; only explicitly set rates
}

// Read reads a scheduler's database. more lists additional pools: the database mentions only pools
// that have had a worker, a rate or a job with a cache hint.
func Read(file string, more []string) (*Setup, error) {
	db, err := openReadOnly(file)
	if err != nil {
		return nil, fmt.Errorf("read OCluster's database: %w", err)
	}
	defer db.Close()
	s := &Setup{Workers: map[string][]string{}, Paused: map[string][]string{}}
	pools := map[string]bool{}
	for _, p := range more {
		pools[p] = true
	}
	r := reader{db: db}
	r.readClients(s)
	r.readRates(s, pools)
	r.readWorkers(s, pools)
	r.readCachedPools(pools)
	if r.err != nil {
		return nil, fmt.Errorf("read OCluster's database %s: %w", file, r.err)
	}
	s.Pools = slices.Sorted(maps.Keys(pools))
	return s, nil
}

// openReadOnly opens a database for reading. A write-ahead log exists beside it if the scheduler is
// running or was killed.
func openReadOnly(file string) (*sql.DB, error) {
	if _, err := os.Stat(file); err != nil {
		return nil, err
	}
	path, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	how := "mode=ro"
	if log, err := os.Stat(path + "-wal"); errors.Is(err, os.ErrNotExist) || (err == nil && log.Size() == 0) {
		how = "immutable=1" // SQLite then writes no files beside it
	}
	return sql.Open("sqlite", (&url.URL{Scheme: "file", Path: path, RawQuery: how}).String())
}

// reader runs queries and keeps the first error.
type reader struct {
	db  *sql.DB
	err error
}

func (r *reader) forEachRow(query string, row func(scan func(...any) error) error) {
	if r.err != nil {
		return
	}
	rows, err := r.db.Query(query)
	if err != nil {
		r.err = err
		return
	}
	defer rows.Close()
	for rows.Next() {
		if r.err = row(rows.Scan); r.err != nil {
			return
		}
	}
	r.err = rows.Err()
}

func (r *reader) readClients(s *Setup) {
	r.forEachRow("SELECT hash, args FROM sturdy_refs WHERE type = 'ocluster-client' ORDER BY args", func(scan func(...any) error) error {
		var hash, name []byte
		if err := scan(&hash, &name); err != nil {
			return err
		}
		if len(hash) != sha256.Size {
			return fmt.Errorf("client %q has a hash of %d bytes", name, len(hash))
		}
		s.Clients = append(s.Clients, Client{Name: string(name), Hash: [sha256.Size]byte(hash), Rates: map[string]float64{}})
		return nil
	})
}

// readRates reads the rates of clients that still exist.
func (r *reader) readRates(s *Setup, pools map[string]bool) {
	r.forEachRow("SELECT pool, user, rate FROM pool_user_rate", func(scan func(...any) error) error {
		var pool, name string
		var rate float64
		if err := scan(&pool, &name, &rate); err != nil {
			return err
		}
		pools[pool] = true
		if i := slices.IndexFunc(s.Clients, func(c Client) bool { return c.Name == name }); i >= 0 {
			s.Clients[i].Rates[pool] = rate
		}
		return nil
	})
}

func (r *reader) readWorkers(s *Setup, pools map[string]bool) {
	r.forEachRow("SELECT pool, id, paused FROM workers ORDER BY id", func(scan func(...any) error) error {
		var pool, name string
		var paused sql.NullBool
		if err := scan(&pool, &name, &paused); err != nil {
			return err
		}
		pools[pool] = true
		s.Workers[pool] = append(s.Workers[pool], name)
		if paused.Bool {
			s.Paused[pool] = append(s.Paused[pool], name)
		}
		return nil
	})
}

func (r *reader) readCachedPools(pools map[string]bool) {
	r.forEachRow("SELECT DISTINCT pool FROM cached", func(scan func(...any) error) error {
		var pool string
		err := scan(&pool)
		pools[pool] = true
		return err
	})
}

// Problems lists the names and rates that a weir cluster would reject. Nothing can be imported until
// they are fixed.
func (s *Setup) Problems() (all []error) {
	note := func(err error) {
		if err != nil {
			all = append(all, err)
		}
	}
	for _, p := range s.Pools {
		note(fsm.ValidateName("pool", p))
		for _, w := range s.Workers[p] {
			note(fsm.ValidateName("worker", w))
		}
	}
	for i, c := range s.Clients {
		note(fsm.ValidateName("client", c.Name))
		if i > 0 && cmp.Compare(s.Clients[i-1].Name, c.Name) == 0 {
			note(fmt.Errorf("client %q has two capabilities", c.Name))
		}
		for _, pool := range slices.Sorted(maps.Keys(c.Rates)) {
			if err := fsm.ValidateRate(c.Rates[pool]); err != nil {
				note(fmt.Errorf("client %q in pool %q: %w", c.Name, pool, err))
			}
		}
	}
	return all
}
