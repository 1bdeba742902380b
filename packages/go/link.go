package agenthub

import (
	"cmp"
	"context"
	"crypto/tls"
	"math"
	"math/rand/v2"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	pb "agenthub/agenthubv1"
)

// dialer connects to one of several brokers.
type dialer struct {
	addresses []string
	// Where to begin, so that not all programs begin with the same broker.
	first     int
	tls       func() (*tls.Config, error)
	namespace string
	token     func(context.Context) (string, error)
}

// newDialer takes from the environment what the arguments leave open.
func newDialer(address string, options *Options, env environment) (d dialer, err error) {
	d = dialer{
		tls:       fixedTLS(options.TLS),
		namespace: cmp.Or(options.Namespace, env.value(namespaceVariable)),
		token:     options.TokenSource,
	}
	if address == "" {
		d.addresses, err = env.addresses()
	} else {
		d.addresses, err = parseAddresses(address, "the address", defaultPort)
	}
	if err != nil {
		return d, err
	}
	d.first = rand.IntN(len(d.addresses))
	if d.token == nil && options.Token != "" {
		d.token = fixedToken(options.Token)
	}
	if d.token == nil {
		if d.token, err = env.tokenSource(); err != nil {
			return d, err
		}
	}
	if options.TLS == nil {
		if d.tls, err = env.tlsSource(); err != nil {
			return d, err
		}
	}
	return d, checkText("the namespace", d.namespace)
}

// dial gives a connection to an address or, if it is empty, to one of our own: after each failure the next one. What it
// returns with it adds what each call has to say of us.
func (d *dialer) dial(ctx context.Context, address string, failures int) (*grpc.ClientConn, func(context.Context) context.Context, error) {
	if address == "" {
		address = d.addresses[(d.first+failures)%len(d.addresses)]
	}
	token, err := d.token(ctx)
	if err != nil {
		return nil, nil, err
	}
	var about []string
	if token = strings.TrimSpace(token); token != "" {
		about = append(about, "authorization", "Bearer "+token)
	}
	if d.namespace != "" {
		about = append(about, "agenthub-namespace", d.namespace)
	}
	config, err := d.tls()
	if err != nil {
		return nil, nil, err
	}
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		// The session says again what has to be said.
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
	)
	outgoing := func(ctx context.Context) context.Context { return metadata.AppendToOutgoingContext(ctx, about...) }
	return conn, outgoing, err
}

// link is a connection, and what waits to be sent on it. What is said to no link is lost: who needs an answer says it
// again on the next one.
type link struct {
	conn     *grpc.ClientConn
	outgoing func(context.Context) context.Context
	leave    func()
	wake     chan struct{}
	welcomed bool
	// Whether the broker stops, and we finish what we have.
	draining bool
	frames   []*pb.ClientFrame
	// The last of them, if batches may join it, and its size.
	open *pb.ClientFrame
	size int
}

func (l *link) say(frame *pb.ClientFrame) {
	if l == nil {
		return
	}
	l.frames, l.open = append(l.frames, frame), nil
	l.signal()
}

// batch adds a call. Those that gather while others are sent go into one frame, which is what makes them fast. Nothing
// else joins them: the fields of a frame are read in the order of their numbers, not in that in which they were said.
func (l *link) batch(c *call, limits *pb.Limits) {
	if c.frame.Cancel != nil {
		l.say(c.frame)
		return
	}
	if l.open == nil || l.size+c.size > min(frameBytes, int(limits.GetFrameBytes())) {
		open := &pb.ClientFrame{}
		l.say(open)
		l.open, l.size = open, 0
	}
	l.open.Publish = append(l.open.Publish, c.frame.Publish...)
	l.open.Settle = append(l.open.Settle, c.frame.Settle...)
	l.size += c.size
}

func (l *link) take() []*pb.ClientFrame {
	frames := l.frames
	l.frames, l.open = nil, nil
	return frames
}

func (l *link) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}
