package awsauth

import (
	"crypto/sha1"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth/awsauthtest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// Signing connects to no database, so this host is only a text.
const rdsURL = "postgres://relay@shop.abc123.eu-west-1.rds.amazonaws.com/shop?aws_iam=true"

func sign(t *testing.T, s *Signer, text string) awsauthtest.Signed {
	t.Helper()
	signed, err := s.Sign(t.Context(), text)
	testutil.Must(t, err)
	u, err := url.Parse(signed)
	testutil.Must(t, err)
	token, _ := u.User.Password()
	by, err := awsauthtest.CheckToken(token, u.Host, "relay")
	testutil.Must(t, err)
	return by
}

func TestSign_UsesEachSourceOfTheChain(t *testing.T) {
	for key, setUp := range map[string]func(*testing.T, *awsauthtest.AWS){
		"ENV": func(t *testing.T, _ *awsauthtest.AWS) {
			t.Setenv("AWS_ACCESS_KEY_ID", "ENV")
			t.Setenv("AWS_SECRET_ACCESS_KEY", awsauthtest.SecretOf("ENV"))
		},
		"FILE": func(t *testing.T, a *awsauthtest.AWS) { a.WriteKey(t, "default", "FILE") },
		"WEB1": func(t *testing.T, a *awsauthtest.AWS) { a.UseWebIdentity(t) },
		"CONTAINER1": func(t *testing.T, a *awsauthtest.AWS) {
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", a.URL+"/container")
		},
		"ROLE1": func(t *testing.T, a *awsauthtest.AWS) {
			a.WriteKey(t, "base", "BASE")
			a.Write(t, "config", "[profile relay]\nrole_arn = arn:aws:iam::123456789012:role/relay\nsource_profile = base\n")
			t.Setenv("AWS_PROFILE", "relay")
		},
		"SSO1": func(t *testing.T, a *awsauthtest.AWS) {
			a.Write(t, "config", "[default]\nsso_session = work\nsso_account_id = 123456789012\nsso_role_name = relay\n"+
				"[sso-session work]\nsso_region = eu-west-1\nsso_start_url = "+a.URL+"\n")
			a.Write(t, fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))), `{"accessToken":"sso-token","expiresAt":"2999-01-01T00:00:00Z"}`)
		},
	} {
		t.Run(key, func(t *testing.T) {
			setUp(t, awsauthtest.Start(t))
			s := new(Signer)
			for range 2 { // a second request to the mock would give another key
				if by := sign(t, s, rdsURL); by.Key != key {
					t.Errorf("signed by %s", by.Key)
				}
			}
		})
	}
}

func TestSign_RenewsExpiredCredentials(t *testing.T) {
	a := awsauthtest.Start(t)
	a.Expired.Store(true)
	a.UseWebIdentity(t)
	s := new(Signer)
	first := sign(t, s, rdsURL)
	a.Expired.Store(false)
	if second := sign(t, s, rdsURL); second.Key == first.Key {
		t.Errorf("both tokens are signed by %s", first.Key)
	}
}

func TestSign_Region(t *testing.T) {
	a := awsauthtest.Start(t)
	a.WriteKey(t, "default", "FILE")
	const local = "mysql://relay@127.0.0.1/shop?aws_iam=true"
	expect := func(text, want string) {
		t.Helper()
		if by := sign(t, new(Signer), text); by.Region != want {
			t.Errorf("%s: region %s, want %s", text, by.Region, want)
		}
	}
	if _, err := new(Signer).Sign(t.Context(), local); !strings.Contains(relay.HintOf(err), "aws_region") {
		t.Errorf("without a region: %v", err)
	}
	a.Write(t, "config", "[default]\nregion = sa-east-1\n")
	expect(local, "sa-east-1")
	t.Setenv("AWS_REGION", "us-east-2")
	expect(local, "us-east-2")
	expect(rdsURL, "eu-west-1")
	expect(rdsURL+"&aws_region=ap-south-1", "ap-south-1")
}

func TestSign_ErrorsNameTheCauseAndNoSecret(t *testing.T) {
	a := awsauthtest.Start(t)
	s := new(Signer)
	fails := func(text, want string) {
		t.Helper()
		_, err := s.Sign(t.Context(), text)
		if err == nil || !strings.Contains(err.Error(), want) || relay.HintOf(err) == "" || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%v (hint %q), want %q, a hint and no secret", err, relay.HintOf(err), want)
		}
	}
	fails(rdsURL, "get AWS credentials")
	fails(rdsURL+"&aws_profile=absent", "absent")
	a.Write(t, "config", "[profile program]\ncredential_process = echo hidden\n")
	fails(rdsURL+"&aws_profile=program", "credential_process")
	a.UseWebIdentity(t)
	a.Write(t, "web-identity", "hidden")
	fails(rdsURL, "AccessDenied")
	a.UseWebIdentity(t)
	sign(t, s, rdsURL) // a failure is not cached
}
