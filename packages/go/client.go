package agenthub

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pb "agenthub/agenthubv1"
	"agenthub/internal/testhooks"
)

const (
	connectTimeout = 10 * time.Second
	// How long Close waits for outstanding acknowledgements, and then for the broker to end the stream.
	closeAckTimeout = 5 * time.Second
	goodbyeTimeout  = time.Second
)

// Options configure a [Client]. All of them are optional.
type Options struct {
	// Agent is the name of the worker in results, and the requester of tasks. Without it, results go to a generated name,
	// and are lost when the program exits.
	Agent string
	// Token is the bearer token, if the broker needs one. Default: the content of the file in
	// AGENTHUB_CLIENT_TOKEN_FILE, or else AGENTHUB_CLIENT_TOKEN.
	Token string
	// TokenSource returns a token that may expire. It is called before each connection.
	TokenSource func(context.Context) (string, error)
	// TLS enables TLS. &tls.Config{} trusts the system root CAs. Default: from AGENTHUB_CLIENT_TLS, _CA_FILE, _CERT_FILE,
	// _KEY_FILE and _SERVER_NAME.
	TLS *tls.Config
	// Namespace is the namespace to work in, for administrators of the default namespace. Default:
	// AGENTHUB_CLIENT_NAMESPACE.
	Namespace string
	// Durability is the minimum durability of published tasks. A broker that can't provide it refuses them. Default:
	// whatever the broker provides.
	Durability Durability
	// LargePayloads declares that the program reads payloads with [Task.Open] and [Result.Open], because the Payload field
	// of an upload is nil. Without it, receiving an upload fails with [ErrLargePayload]. Sending one needs no option.
	LargePayloads bool
	// Logger gets warnings and errors. Default: [slog.Default].
	Logger *slog.Logger
	// Steps are the defaults for the steps of all workers of this client.
	Steps StepDefaults
	// OnChange and Version apply to the workers that lack these [WorkOptions].
	OnChange ChangePolicy
	Version  int
}

// Durability is what an acknowledged task survives.
type Durability int

const (
	// DurabilityMemory survives nothing: the task is lost with the broker's process.
	DurabilityMemory = Durability(pb.Durability_DURABILITY_MEMORY)
	// DurabilityStored survives a crash of the broker's process.
	DurabilityStored = Durability(pb.Durability_DURABILITY_STORED)
	// DurabilityReplicated survives the loss of a machine.
	DurabilityReplicated = Durability(pb.Durability_DURABILITY_REPLICATED)
	// DurabilitySynced survives a power failure.
	DurabilitySynced = Durability(pb.Durability_DURABILITY_SYNCED)
)

// Client is a connection to AgentHub that reconnects automatically. It is safe for concurrent use.
type Client struct {
	session *session
	agent   string
	// The minimum durability of each publish.
	durability     pb.Durability
	log            *slog.Logger
	inbox          *inbox
	handlerOptions handlerOptions
	// Ends the session at once.
	abort context.CancelFunc
	// The messages that warnOnce has logged.
	warned *sync.Map
	hooks  testhooks.Hooks
}

// warnOnce logs a warning about a mistake in the program, which would otherwise be repeated for every task.
func (c *Client) warnOnce(message string, args ...any) {
	if _, isKnown := c.warned.LoadOrStore(message, true); !isKnown {
		c.log.Warn(message, args...)
	}
}

// Connect connects to a broker, such as localhost:50051, or to one of several, separated by commas. It tries for at
// most ten seconds, or until ctx is done; ctx has no effect after Connect returns. The error is an [*Error] if the
// broker refuses.
//
// An empty address stands for AGENTHUB_CLIENT_HOST or AGENTHUB_BROKER_ADDR, with the port in AGENTHUB_CLIENT_PORT or
// AGENTHUB_BROKER_PORT, and for localhost:50051 without those.
func Connect(ctx context.Context, address string, options *Options) (*Client, error) {
	if options == nil {
		options = &Options{}
	}
	c := &Client{agent: options.Agent, durability: pb.Durability(options.Durability), log: options.Logger, warned: &sync.Map{}}
	c.handlerOptions = handlerOptions{options.Steps, options.OnChange, options.Version}.or(defaultOptions)
	if c.agent == "" {
		c.agent = generatedName()
	}
	if c.log == nil {
		c.log = slog.Default()
	}
	if err := cmp.Or(checkText("Agent", c.agent), c.handlerOptions.check()); err != nil {
		return nil, err
	}
	if options.Token != "" && options.TokenSource != nil {
		c.log.Warn("Token is not used, because TokenSource is set: set only one of them")
	}
	env := os.Getenv
	if c.hooks = testhooks.From(ctx); c.hooks.IgnoresEnvironment {
		env = func(string) string { return "" }
	}
	dialer, err := newDialer(address, options, env)
	if err != nil {
		return nil, err
	}
	dialer.options = c.hooks.DialOptions
	c.session = newSession(dialer, c.agent, c.log)
	c.session.hasGeneratedName = options.Agent == ""
	c.session.largePayloads = options.LargePayloads
	c.inbox = newInbox(c.session, c.agent, c.log)
	c.session.progressed = c.inbox.progressed
	running, abort := context.WithCancel(context.Background())
	c.abort = abort
	go c.session.run(running)
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := c.session.connected(ctx); err != nil {
		abort()
		<-c.session.terminated
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("%w; if no broker runs at that address, `agenthub serve` starts one", err)
		}
		return nil, fmt.Errorf("no connection to %s: %w", strings.Join(dialer.addresses, ","), err)
	}
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	c.agent = cmp.Or(options.Agent, c.session.ownRequester, c.agent)
	c.inbox.agent = c.agent
	return c, nil
}

// Close ends all [Client.Work] as if its ctx were done, waits until the broker has acknowledged what was published and
// settled, and disconnects. That wait lasts five seconds at most, or for results until the workers' grace periods end.
// Requests that still wait fail with [ErrClosed]. It returns nil.
func (c *Client) Close() error {
	s := c.session
	s.mu.Lock()
	s.closing = true
	s.link.send(&pb.ClientFrame{FlushAcks: true})
	for _, each := range s.attachments {
		// Keep the reply mailbox, because finishing handlers may still make requests.
		if each != c.inbox.replies {
			s.detach(each, ErrClosed)
		}
	}
	// Work releases all leases after its grace period, so this wait is bounded.
	_ = s.await(context.Background(), func() bool { return len(s.held) == 0 })
	ctx, cancel := context.WithTimeout(context.Background(), closeAckTimeout)
	defer cancel()
	_ = s.await(ctx, func() bool { return len(s.calls)+s.abandoned == 0 && !c.inbox.cancelling() })
	// A task whose result is lost runs again.
	grace, cancelGrace := context.WithDeadline(context.Background(), s.graceEnd)
	defer cancelGrace()
	_ = s.await(grace, func() bool { return !s.settling() })
	s.saidGoodbye = true
	if s.link == nil {
		c.abort()
	}
	s.link.send(&pb.ClientFrame{Goodbye: true})
	s.mu.Unlock()
	select {
	case <-s.terminated:
	case <-time.After(goodbyeTimeout):
		c.abort()
		<-s.terminated
	}
	s.logging.Wait()
	return nil
}

// Invoke implements [grpc.ClientConnInterface], for generated stubs. A refusal is an [*Error].
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	for renewed := false; ; renewed = true {
		l, err := c.session.beginCall(ctx)
		if err != nil {
			return err
		}
		if err := l.invoke(ctx, method, args, reply, options); renewed || !c.session.renewIfExpired(l, err) {
			return err
		}
	}
}

// invoke makes a unary call that beginCall has counted.
func (l *link) invoke(ctx context.Context, method string, args, reply any, options []grpc.CallOption) error {
	defer l.calls.Done()
	var trailer metadata.MD
	err := l.conn.Invoke(l.outgoing(ctx), method, args, reply, append(options, grpc.Trailer(&trailer))...)
	if err != nil {
		return statusError(err, trailer)
	}
	return nil
}

// NewStream implements [grpc.ClientConnInterface], for generated stubs.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	l, err := c.session.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	done := sync.OnceFunc(l.calls.Done)
	stream, err := l.conn.NewStream(l.outgoing(ctx), desc, method, append(options, grpc.OnFinish(func(error) { done() }))...)
	if err != nil {
		done()
	}
	return stream, err
}
