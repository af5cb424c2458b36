#!/usr/bin/env bash
# Makes a Debian package and a tarball in target/packages.
#
#     deploy/package.sh [--binary PATH] [--version V] [--output DIRECTORY]
#
# Without --binary, the fully optimised one is built first. The version is what the binary says, unless --version names another one.
# The same binary and SOURCE_DATE_EPOCH (otherwise the time of the last commit) give the same packages, byte for byte.
set -euo pipefail
umask 022
export LC_ALL=C TZ=UTC
source=$(cd "$(dirname "$0")/.." && pwd)
binary='' version='' output=$source/target/packages

usage() { sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "$0"; }
refuse() { echo "package.sh: $1" >&2; exit 2; }
while [ $# -gt 0 ]; do
    case $1 in
    --binary | --version | --output) [ $# -gt 1 ] || refuse "$1 needs a value"; declare "${1#--}=$2"; shift 2 ;;
    -h | --help) usage; exit ;;
    *) refuse "unknown argument $1; see --help" ;;
    esac
done
if [ -z "$binary" ]; then
    "$source/deploy/build.sh"
    binary=$source/target/dist/sojourn
fi
[ -x "$binary" ] || refuse "$binary is no program"
version=${version:-$("$binary" --version | cut -d ' ' -f 2)}
[[ $version =~ ^[0-9][A-Za-z0-9.+~]*$ ]] || refuse "$version is no version: it begins with a digit and has letters, digits and .+~"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$source" log -1 --format=%ct)}
export SOURCE_DATE_EPOCH
architecture=$(dpkg --print-architecture)
# The C library that the binary needs is the newest one whose symbols it names.
libc=$(grep -aoE 'GLIBC_2\.[0-9]+' "$binary" | sort -uV | tail -n 1)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root unpacked=$work/sojourn-$version
put() { install -D -m "$1" "$2" "$3"; }

# What both hold.
"$binary" manual "$work/share"
put 755 "$binary" "$unpacked/bin/sojourn"
cp -r "$work/share" "$unpacked/share"
mkdir -p "$unpacked/systemd"
cp "$source"/deploy/systemd/* "$unpacked/systemd/"
put 644 "$source/deploy/debian/node.toml" "$unpacked/node.toml"
put 644 "$source/LICENSE" "$unpacked/LICENSE"
put 644 "$source/CHANGELOG.md" "$unpacked/CHANGELOG.md"
cp -r "$source/docs" "$unpacked/docs"

# The Debian package, laid out as that system wants it.
put 755 "$binary" "$root/usr/bin/sojourn"
mkdir -p "$root/usr/lib/systemd/system" "$root/usr/share/zsh" "$root/var/backups/sojourn"
cp "$source"/deploy/systemd/* "$root/usr/lib/systemd/system/"
cp -r "$work"/share/{man,bash-completion,fish} "$root/usr/share/"
cp -r "$work/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
put 644 "$source/deploy/debian/node.toml" "$root/etc/sojourn/node.toml"
put 644 "$source/deploy/debian/copyright" "$root/usr/share/doc/sojourn/copyright"
put 644 "$source/CHANGELOG.md" "$root/usr/share/doc/sojourn/changelog"
cp -r "$source/docs" "$root/usr/share/doc/sojourn/docs"
put 644 "$source/deploy/prometheus/alerts.yml" "$root/usr/share/doc/sojourn/examples/alerts.yml"
put 644 "$source/deploy/haproxy/haproxy.cfg" "$root/usr/share/doc/sojourn/examples/haproxy.cfg"
find "$root/usr/share/man" "$root/usr/share/doc/sojourn/changelog" -type f -exec gzip -9n {} +
mkdir "$root/DEBIAN"
install -m 755 "$source"/deploy/debian/{postinst,prerm,postrm} "$root/DEBIAN/"
echo /etc/sojourn/node.toml >"$root/DEBIAN/conffiles"
(cd "$root" && find usr etc -type f ! -path etc/sojourn/node.toml -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
cat >"$root/DEBIAN/control" <<END
Package: sojourn
Version: $version
Architecture: $architecture
Maintainer: Sojourn <sojourn@example.invalid>
Installed-Size: $(du -sk --apparent-size "$root" | cut -f 1)
Depends: adduser, libc6 (>= ${libc#GLIBC_}), libgcc-s1
Recommends: ca-certificates
Section: database
Priority: optional
Description: session store for web applications in several regions
 Sojourn keeps web sessions on the disks of several nodes and replicates them
 between regions. Applications use it through any Redis client or through gRPC.
END

mkdir -p "$output"
# dpkg-deb sorts the files itself. It takes no time that is later than SOURCE_DATE_EPOCH, but earlier ones. What its variables say of
# compression holds for both packages.
find "$work" -exec touch -hd "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group --build "$root" "$output/sojourn_${version}_$architecture.deb" >/dev/null &
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf - "sojourn-$version" |
    gzip -n "-${DPKG_DEB_COMPRESSOR_LEVEL:-9}" >"$output/sojourn-$version-linux-$architecture.tar.gz"
wait $!
(cd "$output" && sha256sum "sojourn_${version}_$architecture.deb" "sojourn-$version-linux-$architecture.tar.gz")
