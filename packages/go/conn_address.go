package agenthub

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/resolver"
)

const defaultPort = "50051"

var (
	grpcURL     = regexp.MustCompile(`(?i)^grpc://(.*?)/?$`)
	hostAndPort = regexp.MustCompile(`^(?:\[([^\]]+)\]|([^\s\p{Cc}:/@?#\[\]]*))(?::(.+))?$`)
	userInfo    = regexp.MustCompile(`[^/]*@`)
)

// parseAddresses turns a comma-separated list of brokers into gRPC targets. source names the argument or the variable in
// errors, and port is for addresses without one.
func parseAddresses(list, source, port string) ([]string, error) {
	var targets []string
	for address := range strings.SplitSeq(list, ",") {
		address = strings.TrimSpace(address)
		if address == "" {
			continue
		}
		target, ok := parseAddress(address, port)
		if !ok {
			return nil, invalidAddress(source, address)
		}
		targets = append(targets, target)
	}
	if len(targets) == 0 {
		return nil, invalidAddress(source, list)
	}
	return targets, nil
}

// parseAddress accepts host, host:port and IPv6 addresses, also after grpc://, and targets of registered gRPC resolvers.
func parseAddress(address, defaultPort string) (target string, ok bool) {
	if scheme, rest, _ := strings.Cut(address, ":"); rest != "" && resolver.Get(scheme) != nil {
		return address, true
	}
	address = grpcURL.ReplaceAllString(address, "$1")
	if isIP(address) {
		return net.JoinHostPort(address, defaultPort), true
	}
	parts := hostAndPort.FindStringSubmatch(address)
	if parts == nil || address == "" {
		return "", false
	}
	ip, name, port := parts[1], parts[2], cmp.Or(parts[3], defaultPort)
	return net.JoinHostPort(cmp.Or(ip, name, "localhost"), port), isPort(port) && (ip == "" || isIP(ip))
}

func isIP(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

func isPort(text string) bool {
	port, err := strconv.ParseUint(text, 10, 16)
	return err == nil && port > 0
}

func invalidAddress(source, address string) error {
	// A URL may contain a password.
	address = userInfo.ReplaceAllString(address, "")
	return fmt.Errorf("agenthub: %s must be a host and a port, such as localhost:%s, not %q", source, defaultPort, address)
}
