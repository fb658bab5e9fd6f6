package config

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestAWSIAM_FieldsReachBothURLs(t *testing.T) {
	t.Parallel()
	const settings = "aws_iam=true&aws_profile=a+b&aws_region=eu-west-1"
	d := Database{URL: "postgres://u@pooler/d", AWSIAM: true, AWSRegion: "eu-west-1", AWSProfile: "a b"}
	if got, err := d.Connect(); got != d.URL+"?"+settings {
		t.Errorf("url: %s, %v", got, err)
	}
	if got, err := d.ConnectDirect(); got != "" || err != nil {
		t.Errorf("without direct_url: %s, %v", got, err)
	}
	d.DirectURL = "postgres://u@primary/d?sslmode=require"
	if got, err := d.ConnectDirect(); got != d.DirectURL+"&"+settings {
		t.Errorf("direct_url: %s, %v", got, err)
	}
}

func TestAWSIAM_AnotherLoginKeepsItsPassword(t *testing.T) {
	t.Parallel()
	for flag, query := range map[string]string{"postgres://owner:secret@host/d": "", "postgres://owner@host/d": "?aws_iam=true&aws_region=eu-west-1"} {
		c := Config{Databases: []Database{{URL: "postgres://relay@host/d", AWSIAM: true, AWSRegion: "eu-west-1"}}}
		c.overlay(Sources{Database: flag}, Known{}, func(string) (string, bool) { return "", false }, &Problems{})
		if got, err := c.Databases[0].Connect(); got != flag+query {
			t.Errorf("--database %s connects to %s, %v", flag, got, err)
		}
	}
}

// A masked user named postrider would garble every hint that names the command.
func TestAWSIAM_ADatabaseUserWithoutAPasswordIsNoSecret(t *testing.T) {
	t.Parallel()
	for scheme, want := range map[string]string{"mysql": "postrider", "sql+mysql": "postrider", "sql+postgres": "postrider", "nats": mask} {
		text := scheme + "://postrider@host/d"
		var s Scrubber
		s.AddURL(text)
		if scrubbed, redacted := s.Scrub("postrider"), RedactURL(text); scrubbed != want || redacted != scheme+"://"+want+"@host/d" {
			t.Errorf("%s: scrubbed %s, redacted %s", scheme, scrubbed, redacted)
		}
	}
}

var must = testutil.Must
