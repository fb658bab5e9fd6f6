package endpoint

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/text/input"
)

// TLS names the PEM files of a client. A broker's exported TLS struct with the same
// fields converts to it.
type TLS struct{ CAFile, CertFile, KeyFile string }

// Check validates the settings without reading the files.
func (t TLS) Check() error {
	if (t.CertFile == "") != (t.KeyFile == "") {
		return errors.New("tls: cert_file and key_file need each other")
	}
	return nil
}

// RefusePlain returns an error if a certificate is named for a connection that is not encrypted.
// Whoever names one expects verified TLS, so no client may ignore it. Call this whenever a URL is
// read, because a URL in a file can change. setting names the certificate, and scheme has TLS.
func (t TLS) RefusePlain(encrypted bool, setting, scheme string) error {
	if encrypted || t == (TLS{}) {
		return nil
	}
	return fmt.Errorf("%s: a certificate is named, but the URL has no TLS (use %s://, or remove %[1]s to connect in plain text)", setting, scheme)
}

// Config reads the files and returns the configuration for one connection to a server
// whose certificate must be valid for serverName.
func (t TLS) Config(serverName string) (*tls.Config, error) {
	cfg := &tls.Config{ServerName: serverName, MinVersion: tls.VersionTLS12}
	if t.CertFile != "" {
		pair, err := t.Certificate()
		if err != nil {
			return nil, err
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	var err error
	if t.CAFile != "" {
		cfg.RootCAs, err = t.Roots()
	}
	return cfg, err
}

// Certificate reads the client certificate and its key.
func (t TLS) Certificate() (tls.Certificate, error) {
	pair, err := LoadKeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return pair, fmt.Errorf("tls cert_file: %w", err)
	}
	return pair, nil
}

// LoadKeyPair is [tls.LoadX509KeyPair] with the size limit of [input.ReadBytes].
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := input.ReadBytes(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := input.ReadBytes(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// Roots reads the certificate authorities in CAFile.
func (t TLS) Roots() (*x509.CertPool, error) {
	pem, err := t.ReadCA()
	if err != nil {
		return nil, err
	}
	if roots := ParseRoots(pem); roots != nil {
		return roots, nil
	}
	return nil, fmt.Errorf("tls ca_file %s: no certificate in it", t.CAFile)
}

// ReadCA returns the content of CAFile, for a caller that watches the file for changes.
func (t TLS) ReadCA() ([]byte, error) {
	pem, err := input.ReadBytes(t.CAFile)
	if err != nil {
		return nil, fmt.Errorf("tls ca_file: %w", err)
	}
	return pem, nil
}

// LoadRoots reads certificate authorities for a client that is not a broker. An error
// starts with setting, the name under which the file is configured.
func LoadRoots(setting, file string) (*x509.CertPool, error) {
	pem, err := input.ReadBytes(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	if roots := ParseRoots(pem); roots != nil {
		return roots, nil
	}
	return nil, fmt.Errorf("%s: no certificate in %s", setting, file)
}

// ParseRoots returns the certificates in pem, or nil if it contains none.
func ParseRoots(pem []byte) *x509.CertPool {
	if roots := x509.NewCertPool(); roots.AppendCertsFromPEM(pem) {
		return roots
	}
	return nil
}
