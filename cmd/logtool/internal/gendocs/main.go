// Command gendocs writes the reference of logtool from the commands themselves:
// Markdown to docs/reference/logtool.md and manual pages to docs/reference/man. Run it at the top of the
// repository whenever a command or flag has changed:
//
//	go run ./cmd/logtool/internal/gendocs
//
// It is a program of its own so that logtool carries none of this.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/cli"
)

func main() {
	if err := write("docs/reference"); err != nil {
		fmt.Fprintln(os.Stderr, "gendocs:", err)
		os.Exit(1)
	}
}

// write writes all pages below dir.
func write(dir string) error {
	for name, text := range pages() {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// pages returns all pages by their path relative to docs/reference.
func pages() map[string][]byte {
	root := cli.NewRoot(app.System())
	pages := map[string][]byte{"logtool.md": markdown(root)}
	addPages(pages, root)
	return pages
}

// addPages adds the man pages of a command and of all its subcommands.
func addPages(pages map[string][]byte, cmd *cobra.Command) {
	pages["man/"+pageName(cmd)+".1"] = manual(cmd)
	for _, sub := range documented(cmd) {
		addPages(pages, sub)
	}
}

// documented lists the subcommands of parent that have a page.
func documented(parent *cobra.Command) (commands []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			commands = append(commands, cmd)
		}
	}
	return commands
}

// pageName is the name of a command's page, without the extension.
func pageName(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.CommandPath(), " ", "-")
}

// about returns the description of a command.
func about(cmd *cobra.Command) string {
	if cmd.Long != "" {
		return cmd.Long
	}
	return sentence(cmd.Short)
}

// sentence capitalizes a command's short description and adds a period.
func sentence(short string) string {
	return string(short[0]&^0x20) + short[1:] + "."
}
