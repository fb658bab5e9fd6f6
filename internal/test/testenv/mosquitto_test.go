//go:build unix

package testenv

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
)

// connectMQTT connects as the URL says. The client is gone after the test.
func connectMQTT(t *testing.T, serverURL string, cfg *tls.Config, connect paho.Connect, got chan<- string) (*paho.Client, error) {
	t.Helper()
	u, err := url.Parse(serverURL)
	must(t, err)
	var conn net.Conn
	if cfg != nil {
		conn, err = tls.Dial("tcp4", u.Host, cfg)
	} else {
		conn, err = net.Dial("tcp4", u.Host)
	}
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = conn.Close() })
	c := paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), PacketTimeout: grace,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			got <- string(p.Packet.Payload)
			return true, nil
		}},
	})
	connect.KeepAlive = 60
	if u.User != nil {
		connect.UsernameFlag, connect.Username = true, u.User.Username()
		password, _ := u.User.Password()
		connect.PasswordFlag, connect.Password = true, []byte(password)
	}
	ctx, cancel := context.WithTimeout(t.Context(), grace)
	defer cancel()
	_, err = c.Connect(ctx, &connect)
	return c, err
}

// TestStartMosquitto_KeepsSessionsOverRestarts: what a session is subscribed to and
// has not fetched is there after a restart.
func TestStartMosquitto_KeepsSessionsOverRestarts(t *testing.T) {
	t.Parallel()
	m := StartMosquitto(t, MosquittoConfig{})
	forever := uint32(0xffffffff)
	session := paho.Connect{ClientID: "reader", Properties: &paho.ConnectProperties{SessionExpiryInterval: &forever}}
	got := make(chan string, 10)
	reader, err := connectMQTT(t, m.URL(), nil, session, got)
	must(t, err)
	if _, err := reader.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "kept/#", QoS: 1}}}); err != nil {
		t.Fatal(err)
	}
	must(t, reader.Disconnect(&paho.Disconnect{}))
	writer, err := connectMQTT(t, m.URL(), nil, paho.Connect{ClientID: "writer", CleanStart: true}, got)
	must(t, err)
	if _, err := writer.Publish(t.Context(), &paho.Publish{Topic: "kept/a", QoS: 1, Payload: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
	m.Stop()
	m.Start()
	if _, err := connectMQTT(t, m.URL(), nil, session, got); err != nil {
		t.Fatal(err)
	}
	select {
	case text := <-got:
		if text != "hello" {
			t.Errorf("got %q", text)
		}
	case <-time.After(grace):
		t.Error("the message is gone")
	}
}

func TestStartMosquitto_AsksForLoginAndTLS(t *testing.T) {
	t.Parallel()
	m := StartMosquitto(t, MosquittoConfig{User: "u", Password: "p w", TLS: true, VerifyClients: true})
	pem, err := os.ReadFile(m.CAFile())
	must(t, err)
	ca := x509.NewCertPool()
	ca.AppendCertsFromPEM(pem)
	pair, err := tls.LoadX509KeyPair(m.ClientCert())
	must(t, err)
	with := &tls.Config{RootCAs: ca, Certificates: []tls.Certificate{pair}}
	if _, err := connectMQTT(t, m.URL(), with, paho.Connect{ClientID: "a", CleanStart: true}, nil); err != nil {
		t.Error(err)
	}
	if _, err := connectMQTT(t, "mqtts://u:x@"+m.Addr(), with, paho.Connect{ClientID: "b", CleanStart: true}, nil); err == nil {
		t.Error("connected with a wrong password")
	}
	if _, err := connectMQTT(t, m.URL(), &tls.Config{RootCAs: ca}, paho.Connect{ClientID: "c", CleanStart: true}, nil); err == nil {
		t.Error("connected without a client certificate")
	}
}
