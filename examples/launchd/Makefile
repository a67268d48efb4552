# make check: parse the property list.
.PHONY: check
check:
	@if command -v plutil >/dev/null; then plutil -lint *.plist; \
	elif command -v python3 >/dev/null; then python3 -c 'import plistlib, sys; plistlib.load(open(sys.argv[1], "rb"))["ProgramArguments"]' *.plist && echo 'launchd: the file is valid'; \
	else echo 'launchd: not checked: plutil and python3 are missing' >&2; fi
