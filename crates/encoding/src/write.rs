//! Writes values.

use std::fmt::Display;

use serde::{Serialize, ser};

use crate::{Error, Layout, Written, is_new};

pub(crate) fn write<T: Serialize + ?Sized>(layout: Layout, bytes: Vec<u8>, value: &T) -> Result<Written, Error> {
    let mut writer = Writer { bytes, layout, since: 0 };
    value.serialize(&mut writer)?;
    Ok(Written { bytes: writer.bytes, since: writer.since })
}

struct Writer {
    bytes: Vec<u8>,
    layout: Layout,
    since: u32,
}

impl Writer {
    /// Seven bits in each byte, the lowest first. All but the last byte have the highest bit.
    #[inline]
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    fn long_number(&mut self, mut number: u128) {
        // Random ids are long. Nine bytes at a time need no arithmetic with 128 bits.
        while number > u64::MAX.into() {
            let low = number as u64;
            self.bytes.extend((0..9).map(|place| (low >> (7 * place)) as u8 | 0x80));
            number >>= 63;
        }
        self.number(number as u64);
    }
}

/// A struct that is being written.
struct Fields<'a> {
    writer: &'a mut Writer,
    /// Where it begins.
    start: usize,
    /// The end of its last field that is not zero.
    end: usize,
}

impl<'a> Fields<'a> {
    #[inline]
    fn new(writer: &'a mut Writer) -> Self {
        let start = writer.bytes.len();
        if writer.layout == Layout::Growing {
            // The length comes here. Usually, one byte is enough.
            writer.bytes.push(0);
        }
        let end = writer.bytes.len();
        Self { writer, start, end }
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        if is_new(name) {
            return self.new_field(name, value);
        }
        let from = self.writer.bytes.len();
        value.serialize(&mut *self.writer)?;
        if self.writer.layout == Layout::Growing && self.has_value(from) {
            self.end = self.writer.bytes.len();
        }
        Ok(())
    }

    #[inline]
    fn new_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        let from = self.writer.bytes.len();
        value.serialize(&mut *self.writer)?;
        if self.has_value(from) {
            self.end = self.writer.bytes.len();
            self.writer.since = self.writer.since.max(version_of(name));
        }
        if self.writer.layout == Layout::Fixed {
            self.writer.bytes.truncate(from);
        }
        Ok(())
    }

    #[inline]
    fn has_value(&self, from: usize) -> bool {
        // Most values do not end with a zero, so the others need not be looked at.
        let written = &self.writer.bytes[from..];
        written.last().is_some_and(|last| *last != 0) || written.iter().any(|byte| *byte != 0)
    }

    #[inline]
    fn finish(self) {
        if self.writer.layout == Layout::Fixed {
            return;
        }
        let bytes = &mut self.writer.bytes;
        bytes.truncate(self.end);
        let length = self.end - self.start - 1;
        if length < 0x80 {
            bytes[self.start] = length as u8;
            return;
        }
        let mut header = Writer { bytes: Vec::with_capacity(10), layout: Layout::Fixed, since: 0 };
        header.number(length as u64);
        bytes.splice(self.start..=self.start, header.bytes);
    }
}

/// The version in a name such as `+4 trace`.
fn version_of(name: &str) -> u32 {
    let digits = name[1..].split(' ').next().unwrap_or_default();
    digits.parse().expect("the name of a new field begins with + and a version")
}

macro_rules! numbers {
    ($($method:ident($type:ty) => |$writer:ident, $value:ident| $write:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<(), Error> {
            let $writer = self;
            $write;
            Ok(())
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Fields<'a>;
    type SerializeStructVariant = Fields<'a>;

    numbers! {
        serialize_bool(bool) => |writer, value| writer.bytes.push(value.into());
        serialize_u8(u8) => |writer, value| writer.bytes.push(value);
        serialize_i8(i8) => |writer, value| writer.bytes.push(value.cast_unsigned());
        serialize_u16(u16) => |writer, value| writer.number(value.into());
        serialize_u32(u32) => |writer, value| writer.number(value.into());
        serialize_u64(u64) => |writer, value| writer.number(value);
        serialize_u128(u128) => |writer, value| writer.long_number(value);
        serialize_i16(i16) => |writer, value| writer.number(((value << 1) ^ (value >> 15)).cast_unsigned().into());
        serialize_i32(i32) => |writer, value| writer.number(((value << 1) ^ (value >> 31)).cast_unsigned().into());
        serialize_i64(i64) => |writer, value| writer.number(((value << 1) ^ (value >> 63)).cast_unsigned());
        serialize_i128(i128) => |writer, value| writer.long_number(((value << 1) ^ (value >> 127)).cast_unsigned());
        serialize_f32(f32) => |writer, value| writer.bytes.extend_from_slice(&value.to_le_bytes());
        serialize_f64(f64) => |writer, value| writer.bytes.extend_from_slice(&value.to_le_bytes());
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.serialize_bytes(value.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        self.number(value.len() as u64);
        self.bytes.extend_from_slice(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.bytes.push(0);
        Ok(())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.bytes.push(1);
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, variant: u32, _: &'static str) -> Result<(), Error> {
        self.serialize_u32(variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.number(variant.into());
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Error> {
        self.number(length.ok_or(Error::Unsupported)? as u64);
        Ok(self)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_variant(self, _: &'static str, variant: u32, _: &'static str, _: usize) -> Result<Self, Error> {
        self.number(variant.into());
        Ok(self)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Error> {
        self.serialize_seq(length)
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'a>, Error> {
        Ok(Fields::new(self))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Fields<'a>, Error> {
        self.number(variant.into());
        Ok(Fields::new(self))
    }
}

macro_rules! elements {
    ($($trait:ident::$method:ident)*) => {$(
        impl ser::$trait for &mut Writer {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

elements! {
    SerializeSeq::serialize_element
    SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field
    SerializeTupleVariant::serialize_field
}

impl ser::SerializeMap for &mut Writer {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut **self)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut **self)
    }

    #[inline]
    fn end(self) -> Result<(), Error> {
        Ok(())
    }
}

macro_rules! fields {
    ($($trait:ident)*) => {$(
        impl ser::$trait for Fields<'_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
                self.field(name, value)
            }

            #[inline]
            fn end(self) -> Result<(), Error> {
                self.finish();
                Ok(())
            }
        }
    )*};
}

fields!(SerializeStruct SerializeStructVariant);

impl ser::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Self::Refused(message.to_string().into())
    }
}
