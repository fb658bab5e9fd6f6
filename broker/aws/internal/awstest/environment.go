package awstest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/leaktest"
)

// Run runs a package's tests and checks them for leaks. Call it in TestMain. The tests get
// an environment that the SDK reads: credentials that the emulator accepts, a region, and
// shared files in a folder that nothing else uses.
func Run(m *testing.M) (exitCode int) {
	dir, err := os.MkdirTemp("", "postrider-aws-")
	if err != nil {
		panic(err)
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID":           "AKIDTEST",
		"AWS_SECRET_ACCESS_KEY":       "secret",
		"AWS_REGION":                  "eu-west-1",
		"AWS_EC2_METADATA_DISABLED":   "true",
		"AWS_CONFIG_FILE":             filepath.Join(dir, "config"),
		"AWS_SHARED_CREDENTIALS_FILE": filepath.Join(dir, "credentials"),
	} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	defer func() { _ = os.RemoveAll(dir) }()
	return leaktest.Run(m)
}

// WriteProfile replaces the shared credentials file by one with a single profile.
func WriteProfile(profile, accessKey string) error {
	file := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	next := file + ".next"
	text := fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = secret\n", profile, accessKey)
	if err := os.WriteFile(next, []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(next, file)
}
