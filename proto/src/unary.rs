//! Unary calls with their message types erased.
//!
//! tonic's framing is generic over the codec, so it would be compiled again for each of about a
//! hundred methods, for clients and for servers. `build.rs` makes the generated code use this module,
//! where all methods share one codec type. The bytes, limits and errors remain tonic's own.

use std::any::Any;

use prost::Message;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Response, Status};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// A request or a response of any method.
pub(crate) struct AnyMessage(Box<dyn Any + Send + Sync>);

impl AnyMessage {
    fn new<M: Message + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }

    fn into_typed<M: 'static>(self) -> M {
        *self.0.downcast().expect("the codec was made for this method's messages")
    }
}

/// The codec of one method.
#[derive(Clone, Copy)]
pub(crate) struct AnyCodec {
    encode: fn(AnyMessage, &mut EncodeBuf<'_>) -> Result<(), Status>,
    decode: fn(&mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status>,
}

impl AnyCodec {
    fn new<Sent: Message + 'static, Received: Message + Default + 'static>() -> Self {
        Self {
            encode: |sent, buffer| {
                ProstEncoder::<Sent>::default().encode(sent.into_typed(), buffer)
            },
            decode: |buffer| {
                Ok(ProstDecoder::<Received>::default().decode(buffer)?.map(AnyMessage::new))
            },
        }
    }
}

impl Codec for AnyCodec {
    type Encode = AnyMessage;
    type Decode = AnyMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.encode)(message, buffer)
    }
}

impl Decoder for AnyCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status> {
        (self.decode)(buffer)
    }
}

/// Makes a generated client's call.
#[cfg(feature = "client")]
pub(crate) async fn call<T, Sent, Received>(
    client: &mut tonic::client::Grpc<T>,
    request: Request<Sent>,
    path: http::uri::PathAndQuery,
) -> Result<Response<Received>, Status>
where
    T: tonic::client::GrpcService<tonic::body::Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as tonic::codegen::Body>::Error: Into<tonic::codegen::StdError>,
    Sent: Message + 'static,
    Received: Message + Default + 'static,
{
    let codec = AnyCodec::new::<Sent, Received>();
    let response = client.unary(request.map(AnyMessage::new), path, codec).await?;
    Ok(response.map(AnyMessage::into_typed))
}

#[cfg(feature = "server")]
type Answer = tonic::codegen::BoxFuture<Response<AnyMessage>, Status>;

/// The handler of one method of a generated server.
#[cfg(feature = "server")]
pub(crate) struct AnyHandler(Box<dyn FnMut(Request<AnyMessage>) -> Answer + Send>);

#[cfg(feature = "server")]
impl tonic::server::UnaryService<AnyMessage> for AnyHandler {
    type Response = AnyMessage;
    type Future = Answer;

    fn call(&mut self, request: Request<AnyMessage>) -> Answer {
        (self.0)(request)
    }
}

/// Erases the types of a generated server's handler, and returns it with its codec.
#[cfg(feature = "server")]
pub(crate) fn erase<H, Received>(mut handler: H) -> (AnyHandler, AnyCodec)
where
    H: tonic::server::UnaryService<Received> + Send + 'static,
    H::Response: Message + 'static,
    H::Future: Send + 'static,
    Received: Message + Default + 'static,
{
    let erased = AnyHandler(Box::new(move |request| {
        let answer = handler.call(request.map(AnyMessage::into_typed));
        Box::pin(async move { Ok(answer.await?.map(AnyMessage::new)) })
    }));
    (erased, AnyCodec::new::<H::Response, Received>())
}

#[cfg(test)]
mod tests {
    /// If tonic generates other text, everything still works, but the build is slower.
    #[test]
    fn every_generated_unary_method_uses_the_shared_codec() {
        let code = include_str!(concat!(env!("OUT_DIR"), "/quorate.v1.rs"));
        assert!(code.contains("crate::unary::"));
        assert_eq!(code.matches(".unary(").count(), code.matches("crate::unary::erase(").count());
    }
}
