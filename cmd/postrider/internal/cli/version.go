package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/buildid"
	"github.com/postrider/postrider/outbox"
)

func (c *command) version() *cobra.Command {
	return &cobra.Command{
		Use:  "version",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			fmt.Fprintln(c.stdout, versionLine(c.build))
			return nil
		},
	}
}

// addVersionFlag makes "postrider --version" print what "postrider version" prints.
func (c *command) addVersionFlag(root *cobra.Command) {
	root.Version = versionLine(c.build)
	root.SetVersionTemplate("{{.Version}}\n")
	root.Flags().Bool("version", false, "print the version and the commit")
}

// versionLine has the commit last, so that the other fields keep their positions.
func versionLine(id buildid.ID) string {
	line := fmt.Sprintf("postrider %s, schema %d, %s, %s/%s", id.Version, outbox.SchemaVersion, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if id.Commit != "" {
		line += ", commit " + id.Commit
		if id.Modified {
			line += " (modified)"
		}
	}
	return line
}
