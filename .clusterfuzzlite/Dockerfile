# The image in which ClusterFuzzLite builds the fuzz targets. See fuzz/README.md.
FROM gcr.io/oss-fuzz-base/base-builder-rust

# The image's own compiler can be older than the minimum Rust version.
ENV RUSTUP_TOOLCHAIN=1.100.1 RUSTC_BOOTSTRAP=1
RUN rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rust-src

COPY . $SRC/shoal
COPY .clusterfuzzlite/build.sh $SRC/
WORKDIR $SRC/shoal
