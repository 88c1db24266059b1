name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  share:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # GitHub ends a job after 360 minutes. The parts that may take hours have a job each, and the numbers share the rest.
        share: [seeds, fuzz, grammars, packages, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    container:
      image: rust:1.100-bookworm
      # The tests make network namespaces, mount file systems, use io_uring and start Docker daemons.
      options: --privileged --init
      # The job loads a module of the runner's kernel.
      volumes:
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v7
        with:
          # The rolling upgrades build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: true
      # Under cgroup v2, a cgroup with processes cannot hand its controllers down, and the part `kubelet` needs them.
      - name: Move the container's processes into a leaf cgroup
        shell: bash
        run: |
          cd /sys/fs/cgroup
          if [[ ! -e cgroup.controllers ]] || ! grep -qx 0::/ /proc/self/cgroup; then exit 0; fi
          mkdir job
          mapfile -t processes <cgroup.procs
          # A process may have ended meanwhile.
          for process in "${processes[@]}"; do echo "$process" >job/cgroup.procs || true; done
          sed -E 's/[^ ]+/+&/g' cgroup.controllers >cgroup.subtree_control
      # The part `kubelet` passes bridged packets through the firewall, and hosted runners do not load the module for that.
      - name: Load br_netfilter
        shell: bash
        run: |
          .ci/install kmod
          modprobe br_netfilter
      - name: Run the share
        shell: bash
        env:
          SHARE: ${{ matrix.share }}
        run: |
          if [[ $SHARE != [0-9]* ]]; then exec .ci/nightly "$SHARE"; fi
          rest=$(.ci/nightly --list | cut -d' ' -f1 | grep -vE '^(seeds|fuzz|grammars|packages)(-|$)')
          mapfile -t parts <<<"$rest"
          .ci/nightly --share "$SHARE/15" "${parts[@]}"
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-findings-${{ matrix.share }}
          path: fuzz/artifacts
          if-no-files-found: ignore
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.share }}
          path: target/tmp/failed
          if-no-files-found: ignore
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/advisories
