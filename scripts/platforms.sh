# The platforms of a release. Sourced by the other scripts.
all_platforms="linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64"

# platform_of BINARY prints the platform that Go has recorded in a binary, such as linux/amd64.
platform_of() {
	go version -m "$1" | awk -F= '/\tGOOS=/ { os = $2 } /\tGOARCH=/ { arch = $2 } END { if (!os) exit 1; print os "/" arch }'
}
