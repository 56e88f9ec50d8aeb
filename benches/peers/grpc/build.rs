//! Generates the client and the server of the service.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let method = |name: &str, route: &str| {
        Method::builder().name(name).route_name(route).codec_path("tonic_prost::ProstCodec")
    };
    let service = Service::builder()
        .package("bench")
        .name("Sink")
        .method(
            method("load", "Load")
                .input_type("crate::Payload")
                .output_type("crate::Count")
                .client_streaming()
                .build(),
        )
        .method(
            method("echo", "Echo")
                .input_type("crate::Payload")
                .output_type("crate::Payload")
                .build(),
        )
        .build();
    Builder::new().compile(&[service]);
}
