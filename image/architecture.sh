# Sets a shell up to build for an architecture: source image/architecture.sh [amd64 | arm64], in the repository's root, on Debian.
#   arch     the architecture; this machine's by default
#   work     the folder for what is built
#   sysroot  where its BusyBox and OpenSSL are; empty for this machine's
#   shell_root  the same for its bash and getent, with their libraries
#   cross    the prefix of its gcc and strip; empty for this machine's
arch=${1:-$(dpkg --print-architecture)}
work=$(realpath -m "${CARGO_TARGET_DIR:-target}/image")
sysroot='' shell_root='' cross=''
case $arch in
  amd64) cpu=x86_64 ;;
  arm64)
    cpu=aarch64
    # Kernels for arm64 have pages of up to 64 KB, and jemalloc does not start on bigger ones than it was built for.
    export JEMALLOC_SYS_WITH_LG_PAGE=16
    ;;
  *) echo "'$arch' is neither amd64 nor arm64" >&2 && exit 2 ;;
esac

if [[ $arch != "$(dpkg --print-architecture)" ]]; then
  sysroot=$work/sysroot-$arch shell_root=$work/sysroot-$arch/shell cross=$cpu-linux-gnu-
  if ! command -v "${cross}gcc" >/dev/null; then
    echo "${cross}gcc not found: apt-get install crossbuild-essential-$arch; rustup target add $cpu-unknown-linux-gnu" >&2
    exit 1
  fi
  if [[ ! -e $shell_root/complete ]]; then
    # Unpacked here, with package lists of their own, so that the machine need not become a multi-arch one.
    mkdir -p "$sysroot/lists/partial" "$shell_root"
    (
      cd "$sysroot"
      apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o "Dir::State::Lists=$sysroot/lists"
        -o "Dir::Cache=$sysroot" -o Dir::State::Status=/dev/null)
      "${apt[@]}" update
      "${apt[@]}" download busybox-static libssl-dev
      for package in *.deb; do dpkg-deb -x "$package" .; done
      cp -r "usr/include/$cpu-linux-gnu/openssl" usr/include
      # These stay apart, so that the linker takes the cross compiler's C library.
      cd "$shell_root"
      "${apt[@]}" download bash libc-bin libc6 libtinfo6
      for package in *.deb; do dpkg-deb -x "$package" .; done
      touch complete
    ) >&2
  fi
  export CARGO_BUILD_TARGET=$cpu-unknown-linux-gnu "CARGO_TARGET_${cpu^^}_UNKNOWN_LINUX_GNU_LINKER=${cross}gcc"
  export OPENSSL_STATIC=1 OPENSSL_INCLUDE_DIR=$sysroot/usr/include OPENSSL_LIB_DIR=$sysroot/usr/lib/$cpu-linux-gnu
fi
