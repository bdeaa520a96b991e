package handfast

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// pipeListener accepts connections in memory, on which the clock of synctest can run.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if connection, ok := <-l; ok {
		return connection, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// lossyConn drops what is written once it is dead, as after the loss of a balancer's machine.
type lossyConn struct {
	net.Conn
	isDead atomic.Bool
}

func (c *lossyConn) Write(data []byte) (int, error) {
	if c.isDead.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func TestARequestOutlivesADeadHTTP2Connection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var onlyHTTP2 http.Protocols
		onlyHTTP2.SetUnencryptedHTTP2(true)
		respond := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }
		balancer := &http.Server{Protocols: &onlyHTTP2, Handler: http.HandlerFunc(respond)}
		listener := make(pipeListener)
		go balancer.Serve(listener)
		defer balancer.Close()

		client, err := New(Config{URL: "http://127.0.0.1:7400"})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		var newest atomic.Pointer[lossyConn]
		client.ownTransport.Protocols = &onlyHTTP2
		client.ownTransport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			listener <- far
			newest.Store(&lossyConn{Conn: near})
			return newest.Load(), nil
		}
		for range 2 {
			if _, err := client.Signal(t.Context(), "order-1", "paid", nil); err != nil {
				t.Fatal(err)
			}
			newest.Load().isDead.Store(true)
		}
	})
}
