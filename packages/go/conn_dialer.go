package agenthub

import (
	"cmp"
	"context"
	"crypto/tls"
	"math"
	"math/rand/v2"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// The HTTP/2 flow-control window of the session's connection: the largest that gRPC would choose. To choose one, gRPC
// sends a ping after incoming data, which wakes both sides once more for each response.
const sessionWindowBytes = 16 << 20

// dialer connects to one of several brokers.
type dialer struct {
	addresses []string
	// The index of the first address to try. It is random, to spread clients over the brokers.
	first     int
	tls       func() (*tls.Config, error)
	namespace string
	token     func(context.Context) (string, error)
	failover  *failover
	options   []grpc.DialOption
}

// newDialer completes the arguments from the environment.
func newDialer(address string, options *Options, env environment) (d dialer, err error) {
	d = dialer{
		tls:       fixedTLS(options.TLS),
		namespace: cmp.Or(options.Namespace, env.value(namespaceVariable)),
		token:     options.TokenSource,
		failover:  &failover{},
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

// dial connects to address or, if it is empty, to a configured address, moving to the next one after each failure. The
// returned function adds the token and the namespace to the context of a call.
func (d *dialer) dial(ctx context.Context, address string, failures int) (*grpc.ClientConn, func(context.Context) context.Context, error) {
	if address == "" {
		address = cmp.Or(d.failover.takeWitness(), d.addresses[(d.first+failures)%len(d.addresses)])
	}
	token, err := d.token(ctx)
	if err != nil {
		return nil, nil, err
	}
	var headers []string
	if token = strings.TrimSpace(token); token != "" {
		headers = append(headers, "authorization", "Bearer "+token)
	}
	if d.namespace != "" {
		headers = append(headers, "agenthub-namespace", d.namespace)
	}
	conn, err := d.openForSession(address)
	outgoing := func(ctx context.Context) context.Context { return metadata.AppendToOutgoingContext(ctx, headers...) }
	return conn, outgoing, err
}

func (d *dialer) openForSession(address string) (*grpc.ClientConn, error) {
	return d.open(address, grpc.WithStaticStreamWindowSize(sessionWindowBytes), grpc.WithStaticConnWindowSize(sessionWindowBytes))
}

// open returns a connection to address, which its first call establishes.
func (d *dialer) open(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	config, err := d.tls()
	if err != nil {
		// The files were valid when the client was created, so they are being rewritten.
		return nil, &Error{Code: codes.Unavailable, Message: strings.TrimPrefix(err.Error(), "agenthub: ")}
	}
	security := insecure.NewCredentials()
	if config != nil {
		security = renewingTLS{credentials.NewTLS(config), d.tls}
	}
	// Readers keep their connection when it breaks, and gRPC would wait for up to two minutes to establish it again.
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: maxDialTimeoutFactor * dialTimeout}
	reconnect.Backoff.BaseDelay, reconnect.Backoff.MaxDelay = initialBackoff, maxBackoff
	options = append(options, d.options...)
	return grpc.NewClient(address, append(options,
		grpc.WithConnectParams(reconnect),
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		// The session does its own resending.
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
	)...)
}

// renewingTLS loads the configuration for each handshake, because gRPC reconnects by itself. If loading fails, it uses the
// embedded credentials.
type renewingTLS struct {
	credentials.TransportCredentials
	load func() (*tls.Config, error)
}

func (r renewingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if config, err := r.load(); err == nil {
		return credentials.NewTLS(config).ClientHandshake(ctx, authority, conn)
	}
	return r.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

func (r renewingTLS) Clone() credentials.TransportCredentials {
	return renewingTLS{r.TransportCredentials.Clone(), r.load}
}
