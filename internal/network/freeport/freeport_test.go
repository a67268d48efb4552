package freeport

import (
	"net"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestPortStaysReservedWhileServerIsDown(t *testing.T) {
	address, err := Find("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(address)
	if _, err := net.Listen("tcp", net.JoinHostPort(reservationHost, port)); err == nil {
		t.Error("another process could claim it")
	}
	server, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatalf("its server cannot start: %v", err)
	}
	if err := server.Close(); err != nil {
		t.Error(err)
	}
}

func TestServerCanListenWhileProcessesStart(t *testing.T) {
	testenv.KeepForking(t)
	for range 500 {
		address, err := Find("127.0.0.1")
		testenv.Must(t, err)
		server, err := net.Listen("tcp", address)
		testenv.Must(t, err)
		testenv.Must(t, server.Close())
	}
}
