package willow

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// FromEnvironment makes a client from the environment variables of the command line:
//
//	WILLOW_SERVER                           the server, or several; http://127.0.0.1:7070 by default
//	WILLOW_SPACE                            the space
//	WILLOW_CA_FILE                          the CA of the servers, as a PEM file
//	WILLOW_TOKEN_FILE, or else WILLOW_TOKEN the token
//	WILLOW_CLIENT_CERT, WILLOW_CLIENT_KEY   the certificate of the client and its private key, as PEM files
//
// Options override them. A login by "willow login" does not matter here.
func FromEnvironment(options ...Option) (*Client, error) {
	var all []Option
	config, err := tlsFromEnvironment()
	if err != nil {
		return nil, err
	}
	if config != nil {
		all = append(all, WithTLS(config))
	}
	if file := os.Getenv("WILLOW_TOKEN_FILE"); file != "" {
		all = append(all, WithTokenFile(file))
	} else if token := os.Getenv("WILLOW_TOKEN"); token != "" {
		all = append(all, WithToken(token))
	}
	client, err := New(cmp.Or(os.Getenv("WILLOW_SERVER"), "http://127.0.0.1:7070"), append(all, options...)...)
	if err != nil {
		return nil, err
	}
	return client.Space(os.Getenv("WILLOW_SPACE")), nil
}

// tlsFromEnvironment returns nil if the environment has neither a CA nor a certificate.
func tlsFromEnvironment() (*tls.Config, error) {
	ca, certificate, key := os.Getenv("WILLOW_CA_FILE"), os.Getenv("WILLOW_CLIENT_CERT"), os.Getenv("WILLOW_CLIENT_KEY")
	if ca == "" && certificate == "" && key == "" {
		return nil, nil
	}
	config := &tls.Config{}
	if ca != "" {
		text, err := os.ReadFile(ca)
		if err != nil {
			return nil, fmt.Errorf("WILLOW_CA_FILE: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("WILLOW_CA_FILE: %s has no certificate in PEM format", ca)
		}
	}
	if (certificate == "") != (key == "") {
		return nil, errors.New("WILLOW_CLIENT_CERT and WILLOW_CLIENT_KEY belong together; set both")
	}
	if certificate != "" {
		pair, err := tls.LoadX509KeyPair(certificate, key)
		if err != nil {
			return nil, fmt.Errorf("WILLOW_CLIENT_CERT and WILLOW_CLIENT_KEY: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
