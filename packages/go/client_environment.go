package agenthub

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	tokenVariable      = "AGENTHUB_CLIENT_TOKEN"
	tokenFileVariable  = "AGENTHUB_CLIENT_TOKEN_FILE"
	namespaceVariable  = "AGENTHUB_CLIENT_NAMESPACE"
	tlsVariable        = "AGENTHUB_CLIENT_TLS"
	caFileVariable     = "AGENTHUB_CLIENT_CA_FILE"
	certFileVariable   = "AGENTHUB_CLIENT_CERT_FILE"
	keyFileVariable    = "AGENTHUB_CLIENT_KEY_FILE"
	serverNameVariable = "AGENTHUB_CLIENT_SERVER_NAME"
)

// A Kubernetes Service named agenthub-broker sets AGENTHUB_BROKER_PORT=tcp://10.0.0.7:50051 in every pod.
var serviceLink = regexp.MustCompile(`^(tcp|udp|sctp)://`)

// environment looks up a variable, as [os.Getenv] does.
type environment func(name string) string

// value is a variable without surrounding white space. A Kubernetes service link counts as unset.
func (e environment) value(name string) string {
	value := strings.TrimSpace(e(name))
	if strings.HasSuffix(name, "_PORT") && serviceLink.MatchString(value) {
		return ""
	}
	return value
}

// first returns the first of the variables that is set, or fallback.
func (e environment) first(fallback string, names ...string) (name, value string) {
	for _, name := range names {
		if value := e.value(name); value != "" {
			return name, value
		}
	}
	return "", fallback
}

// addresses returns the gRPC targets of the brokers.
func (e environment) addresses() ([]string, error) {
	variable, value := e.first(defaultPort, "AGENTHUB_CLIENT_PORT", "AGENTHUB_BROKER_PORT")
	port := strings.TrimPrefix(value, ":")
	if !isPort(port) {
		return nil, fmt.Errorf("agenthub: %s must be a port number from 1 to 65535, not %q", variable, value)
	}
	variable, value = e.first("localhost", "AGENTHUB_CLIENT_HOST", "AGENTHUB_BROKER_ADDR")
	return parseAddresses(value, variable, port)
}

// tokenSource returns the source of the bearer token. A token file wins over a token, and is read for each connection.
func (e environment) tokenSource() (func(context.Context) (string, error), error) {
	path := e.value(tokenFileVariable)
	if path == "" {
		return fixedToken(e.value(tokenVariable)), nil
	}
	var hadToken atomic.Bool
	read := func(context.Context) (string, error) {
		content, err := readText(tokenFileVariable, path)
		token := strings.TrimSpace(string(content))
		if !utf8.ValidString(token) || strings.ContainsRune(token, 0) {
			return "", fmt.Errorf("agenthub: %s: %q is not valid UTF-8; save it as UTF-8", tokenFileVariable, path)
		}
		if token != "" {
			hadToken.Store(true)
		} else if err == nil && hadToken.Load() {
			// The file is being rewritten. A file that has always been empty means that the broker needs no token.
			err = fmt.Errorf("agenthub: %s: %q is empty", tokenFileVariable, path)
		}
		return token, err
	}
	_, err := read(context.Background())
	return read, err
}

func fixedToken(token string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return token, nil }
}

// tlsSource returns the source of the TLS configuration, which is nil for plain text. The files are read for each
// connection, so that renewed certificates are used.
func (e environment) tlsSource() (func() (*tls.Config, error), error) {
	files := tlsFiles{ca: e.value(caFileVariable), cert: e.value(certFileVariable), key: e.value(keyFileVariable)}
	serverName := e.value(serverNameVariable)
	switch value := e.value(tlsVariable); strings.ToLower(value) {
	case "true", "1", "yes", "on":
	case "false", "0", "no", "off", "":
		if files == (tlsFiles{}) && serverName == "" {
			return fixedTLS(nil), nil
		}
	default:
		return nil, fmt.Errorf("agenthub: %s must be true or false, not %q", tlsVariable, value)
	}
	if (files.cert == "") != (files.key == "") {
		return nil, fmt.Errorf("agenthub: %s and %s must be set together", certFileVariable, keyFileVariable)
	}
	_, err := files.load(serverName)
	return func() (*tls.Config, error) { return files.load(serverName) }, err
}

func fixedTLS(config *tls.Config) func() (*tls.Config, error) {
	return func() (*tls.Config, error) { return config, nil }
}

// tlsFiles are the paths of PEM files. Each may be empty.
type tlsFiles struct{ ca, cert, key string }

func (f tlsFiles) load(serverName string) (*tls.Config, error) {
	config := &tls.Config{ServerName: serverName}
	if f.ca != "" {
		authorities, err := readText(caFileVariable, f.ca)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, fmt.Errorf("agenthub: %s: %q has no PEM certificate", caFileVariable, f.ca)
		}
	}
	if f.cert != "" {
		cert, err := readText(certFileVariable, f.cert)
		if err != nil {
			return nil, err
		}
		key, err := readText(keyFileVariable, f.key)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("agenthub: %s and %s: %w", certFileVariable, keyFileVariable, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// expandHome replaces a leading ~/ with the home folder, as the agenthub command does for the same variables.
func expandHome(path string) string {
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		return home + path[1:]
	}
	return path
}

// readText reads the file that a variable names as UTF-8, or as UTF-16 if a byte order mark says so.
func readText(variable, path string) ([]byte, error) {
	content, err := os.ReadFile(expandHome(path))
	if err == nil {
		content, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	}
	if err != nil {
		return nil, fmt.Errorf("agenthub: %s: %w", variable, err)
	}
	return content, nil
}
