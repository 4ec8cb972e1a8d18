//! Unary gRPC calls whose messages pass through tonic in boxes.
//!
//! tonic's code for a call is generic over its messages, so it would be compiled again for each of about a hundred
//! methods, in clients and in servers. `build.rs` makes the generated code use this module, which needs one copy. The
//! bytes on the wire and the errors are those of [`ProstCodec`].

use std::any::Any;

use prost::Message;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, BoxFuture, StdError};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

type AnyMessage = Box<dyn Any + Send + Sync>;
type Answer = BoxFuture<Response<AnyMessage>, Status>;

/// As [`Grpc::unary`].
pub async fn call<T, Sent: Message + 'static, Received: Message + Default + 'static>(
    client: &mut Grpc<T>,
    request: Request<Sent>,
    path: PathAndQuery,
    _: ProstCodec<Sent, Received>,
) -> Result<Response<Received>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
{
    Ok(client.unary(request.map(boxed), path, AnyCodec::of::<Sent, Received>()).await?.map(unboxed))
}

/// The server's side of a method, and the codec that belongs to it.
pub fn method<S, Received>(mut method: S) -> (AnyMethod, AnyCodec)
where
    S: UnaryService<Received, Response: Message, Future: Send> + Send + 'static,
    Received: Message + Default + 'static,
{
    let call = move |request: Request<AnyMessage>| -> Answer {
        let response = method.call(request.map(unboxed));
        Box::pin(async { Ok(response.await?.map(boxed)) })
    };
    (AnyMethod(Box::new(call)), AnyCodec::of::<S::Response, Received>())
}

pub struct AnyMethod(Box<dyn FnMut(Request<AnyMessage>) -> Answer + Send>);

impl UnaryService<AnyMessage> for AnyMethod {
    type Response = AnyMessage;
    type Future = Answer;

    fn call(&mut self, request: Request<AnyMessage>) -> Answer {
        self.0(request)
    }
}

#[derive(Clone, Copy)]
pub struct AnyCodec {
    encode: fn(AnyMessage, &mut EncodeBuf<'_>) -> Result<(), Status>,
    decode: fn(&mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status>,
}

impl AnyCodec {
    fn of<Sent: Message + 'static, Received: Message + Default + 'static>() -> Self {
        Self { encode: encode::<Sent>, decode: decode::<Received> }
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

fn encode<M: Message + 'static>(message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
    ProstEncoder::<M>::new(BufferSettings::default()).encode(unboxed(message), buffer)
}

fn decode<M: Message + Default + 'static>(buffer: &mut DecodeBuf<'_>) -> Result<Option<AnyMessage>, Status> {
    Ok(ProstDecoder::<M>::new(BufferSettings::default()).decode(buffer)?.map(boxed))
}

fn boxed<M: Message + 'static>(message: M) -> AnyMessage {
    Box::new(message)
}

fn unboxed<M: 'static>(message: AnyMessage) -> M {
    let Ok(message) = message.downcast() else { unreachable!("a call and its codec have the same messages") };
    *message
}
