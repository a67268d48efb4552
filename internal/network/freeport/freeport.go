// Package freeport finds ports for servers that stop and start again at the same address, in tests
// and local clusters.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"
)

// The range of ports to choose from. It lies below the ephemeral ports, because an outgoing
// connection could take the port of a server that is down. It lies above the ports in the stored
// data of release 0.1.0, from which some tests start.
const low, high = 18_000, 32_000

// reservationHost is a local address on which a listener marks a port as reserved, so that no other process
// gets the port while its server is down.
const reservationHost = "127.255.0.1"

var (
	mu           sync.Mutex
	reservations []net.Listener // held until the process ends
)

// Find returns an address of the host that no other caller gets until this process ends.
func Find(host string) (string, error) {
	var err error
	for range 1000 {
		port := strconv.Itoa(low + rand.IntN(high-low))
		var reservation net.Listener
		if reservation, err = net.Listen("tcp", net.JoinHostPort(reservationHost, port)); err != nil {
			continue
		}
		address := net.JoinHostPort(host, port)
		if err = checkFree(address); err != nil {
			_ = reservation.Close() // the listener was never used
			continue
		}
		mu.Lock()
		reservations = append(reservations, reservation)
		mu.Unlock()
		return address, nil
	}
	return "", fmt.Errorf("find a free port: %w", err)
}

// checkFree returns nil if a server can listen on the address at once.
func checkFree(address string) error {
	probe, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	_ = probe.Close() // the listener was never used
	// A child that was forked meanwhile keeps the probe open until its exec.
	if conn, err := net.DialTimeout("tcp", address, time.Second); err == nil {
		conn.Close()
		return fmt.Errorf("a child process still listens on %s", address)
	}
	return nil
}
