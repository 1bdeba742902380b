package agenthub

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// address is the address of the broker that tests share.
var address string

func TestMain(m *testing.M) {
	if address := os.Getenv(misuseBrokerVariable); address != "" {
		runMisuseWorker(address)
		return
	}
	if _, err := os.Stat("../../node_modules/.installed"); err != nil {
		log.Fatal("These tests need the broker's packages. In the root of the repository, run: make install")
	}
	// Most parallel tests wait for timers. The command line overrides this default.
	flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0))))
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "agenthub-go-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		b := &broker{dir: dir}
		if err := b.start("0"); err != nil {
			panic(err)
		}
		defer b.kill()
		address = b.address
		return m.Run()
	}())
}

// broker is a real broker in a child process.
type broker struct {
	dir     string
	flags   []string
	process *exec.Cmd
	// Closing this kills the broker, also when the test process exits.
	life    io.Closer
	address string
}

// startBroker starts a broker for one test. Flags are those of agenthub serve.
func startBroker(t *testing.T, flags ...string) *broker {
	t.Helper()
	b := &broker{dir: t.TempDir(), flags: flags}
	if err := b.start("0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.kill)
	return b
}

func (b *broker) start(port string) error {
	flags := []string{"src/cli/main.ts", "serve", "--port", port, "--http-port", "0", "--log-level", "error", "--data-dir", b.dir}
	command := []string{"-c", `"$0" "$@" & exec >&-; read -r _; kill -9 $!; wait`, "node_modules/.bin/node"}
	b.process = exec.Command("sh", append(append(command, flags...), b.flags...)...)
	b.process.Dir = "../.."
	b.process.Env = append([]string{"NODE_COMPILE_CACHE=node_modules/.cache/compiled"}, b.process.Environ()...)
	b.process.Stderr = os.Stderr
	var err error
	if b.life, err = b.process.StdinPipe(); err != nil {
		return err
	}
	output, err := b.process.StdoutPipe()
	if err != nil {
		return err
	}
	if err := b.process.Start(); err != nil {
		return err
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if words := strings.Fields(lines.Text()); len(words) > 1 && words[0] == "gRPC" {
			b.address = words[1]
			go io.Copy(io.Discard, output)
			return nil
		}
	}
	return errors.New("the broker has not started")
}

// kill ends the broker as kill -9 does.
func (b *broker) kill() {
	b.life.Close()
	b.process.Wait()
}

// restart kills the broker, and starts it again at the same address.
func (b *broker) restart(t *testing.T) {
	b.kill()
	_, port, _ := net.SplitHostPort(b.address)
	if err := b.start(port); err != nil {
		t.Error(err)
	}
}

var quiet = slog.New(slog.DiscardHandler)

// connectAgent connects an agent, until the test ends.
func connectAgent(t *testing.T, address, agent string) *Client {
	t.Helper()
	client, err := Connect(t.Context(), address, &Options{Agent: agent, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// startWorker runs a handler until the test ends. Errors of Work fail the test.
func startWorker(t *testing.T, client *Client, mailbox string, handler Handler, options *WorkOptions) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() {
		if err := client.Work(ctx, mailbox, handler, options); err != nil {
			t.Errorf("work on %s: %v", mailbox, err)
		}
	})
	t.Cleanup(func() {
		cancel()
		working.Wait()
	})
}

// mustRequest requests a result, and fails the test if there is none.
func mustRequest(t *testing.T, client *Client, task TaskInput) *Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	result, err := client.Request(ctx, task, nil)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// proxy is a TCP proxy that injects network failures.
type proxy struct {
	address string
	mu      sync.Mutex
	pairs   []*pair
	// All data from clients.
	sent []byte
}

type pair struct {
	near, far net.Conn
	stalled   atomic.Bool
}

func startProxy(t *testing.T, to string) *proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{address: listener.Addr().String()}
	t.Cleanup(func() {
		listener.Close()
		p.cut()
	})
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			both := &pair{near: near, far: far}
			p.mu.Lock()
			p.pairs = append(p.pairs, both)
			p.mu.Unlock()
			go both.pass(near, far, p.record)
			go both.pass(far, near, func([]byte) {})
		}
	}()
	return p
}

func (p *proxy) record(data []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = append(p.sent, data...)
}

func (p *pair) pass(from, to net.Conn, record func([]byte)) {
	defer from.Close()
	defer to.Close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err == nil && !p.stalled.Load() {
			record(buffer[:n])
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			return
		}
	}
}

// cut breaks all connections. New ones can be made at once.
func (p *proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, each := range p.pairs {
		each.near.Close()
		each.far.Close()
	}
	p.pairs = nil
}

// stall drops all data on the current connections, which stay open.
func (p *proxy) stall() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, each := range p.pairs {
		each.stalled.Store(true)
	}
}
